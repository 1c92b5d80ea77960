"""Run a program with small batches and files, so that it can be caught with a part of its work.

    small_steps MODULE ARGUMENT...
"""
import importlib
import sys
from typing import Any

from ...backup.saving import appending
from ...client.importing import batcher


def main() -> Any:
    vars(batcher)['BATCH_RECORDS'] = 4
    vars(appending)['FILE_SIZE'] = 1
    del sys.argv[0]
    return importlib.import_module(sys.argv[0]).main()
