"""neostorage, for which a few records are a bulk load."""
from typing import Any

from ...configuration.options import STORAGE
from ...scripts import neostorage
from ...scripts.daemon.lifecycle import run_daemon


def module_for(module: str) -> str:
    return __name__ if module == neostorage.__name__ else module


def main() -> Any:
    def make(options: Any, address: Any) -> Any:
        storage = neostorage.make(options, address)
        storage.amounts = storage.amounts._replace(fill_rows=5, bulk_run=4)
        return storage
    return run_daemon(STORAGE, __doc__, None, neostorage.check, make, readers=neostorage.readers)
