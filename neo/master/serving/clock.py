"""The time that tids are made of; `Transactions.finish` gives them."""
import logging
from collections.abc import Collection

from ...cluster.ids import time_of
from ...cluster.node import Node
from ...protocol.limits import CLOCK_TOLERANCE


class Clock:
    """`offsets` are the seconds by which each storage's clock is ahead of this master's.  Tids
    never run ahead of what the storages consider plausible."""

    def __init__(self, node: Node, offsets: Collection[float], last_tid: int) -> None:
        self._node = node
        self._ahead = max(offsets)              # the largest offset
        self._offset = 0.0                      # what is added to the clock of this master
        if self._ahead < -CLOCK_TOLERANCE:
            self._offset = self._ahead
            node.log('the clock of this master is %.0f s ahead of those of all storages: it is not'
                     ' used for tids', -self._ahead, level=logging.WARNING)
        elif min(offsets) > CLOCK_TOLERANCE:
            node.log('the clock of this master is %.0f s behind those of all storages',
                     min(offsets), level=logging.WARNING)
        ahead = time_of(last_tid) - self.time() if last_tid else 0.0
        if ahead > CLOCK_TOLERANCE:
            node.log('the last transaction is %.0f s ahead of the clock: new tids continue from'
                     ' there', ahead, level=logging.WARNING)

    def time(self) -> float:
        return self._node.now + self._offset

    def ahead(self, tid: int) -> float:
        """Return how many seconds `tid` is ahead of every clock."""
        return time_of(tid) - self._node.now - max(self._ahead, 0.0)
