"""What the handlers of scans and other queries need of a storage."""
from collections.abc import Callable
from typing import Any

from .base import StorageBase
from .commit.transactions import Transactions
from .conditions import Conditions
from .engine.interface import BrokenData
from .full_disk import Space
from .pack_slices import PackSlices
from .replication.peers.throttle import Throttle


class Queried(StorageBase):
    transactions: Transactions
    conditions: Conditions
    space: Space
    packing: PackSlices
    scans: Throttle

    def query(self, method: Callable[..., Any], *args: Any) -> Any:
        """Call a method of the engine; corrupt data raises Refused."""
        try:
            return method(*args)
        except BrokenData as error:
            raise self.conditions.broken(error) from error
