"""neoadmin, which replicates in small batches: a standby can be caught with a part of its backlog.
"""
from typing import Any

from ...client.writing import bulk
from ...scripts import neoadmin


def main() -> Any:
    vars(bulk)['BATCH_RECORDS'] = 4
    return neoadmin.main()
