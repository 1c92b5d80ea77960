"""Transactions that are too large to be locked in one turn: most of it is done before, in slices,
while others are served.  Who gets the lock of an object is decided in locks.py."""
from collections import deque

from ...protocol.limits import SLICE_FIRST

PREPARE = 'prepare'             # name of this background work


class Preparing:

    def __init__(self, node):
        self._node = node
        self._queue = deque()       # (Transaction, what to do when it is prepared)

    @property
    def busy(self):
        return bool(self._queue)

    def begin(self, txn, done):
        """Call `done(txn)` once nothing is left to be prepared for its lock: at once, if that is
        little."""
        if self._node.transactions.prepare(txn, SLICE_FIRST):
            done(txn)
        else:
            self._node.lazily()
            self._queue.append((txn, done))
            self._node.want_slices(PREPARE)

    def slice(self, amount):
        txn, done = self._queue[0]
        if self._node.transactions.prepare(txn, amount):
            self._queue.popleft()
            done(txn)
        else:
            self._node.lazily()
        if not self._queue:
            self._node.no_slices(PREPARE)

    def stop(self):
        """The primary that wanted it is gone."""
        self._queue.clear()
        self._node.no_slices(PREPARE)
