"""neoadmin, which replicates in small batches: a standby can be caught with a part of its backlog.
"""
from typing import Any

from ...scripts import neoadmin
from ...standby import batch


def main() -> Any:
    vars(batch)['BATCH_RECORDS'] = 4
    return neoadmin.main()
