"""The part of a storage that publishes what its readers may do.

A restriction takes effect through shared memory, before the commit that makes it necessary.  A
permission follows the commit that makes it safe.  So the storage never waits for a reader.
"""
from collections.abc import Callable, Collection
from mmap import mmap
from typing import Any

from ...cluster.nodes.events import Publish
from ...protocol.types import MAX_ID, ClusterState
from ..base import Client, StorageBase
from .shared import (CHANGES, COUNTS, GRANT, HIDDEN_FROM, PER_READER, Admitted, Change, Grant, Left,
                     Stopped, words)


class Publisher:
    """Does nothing until `begin`.  `damaged()` returns the partitions that await a repair."""

    def __init__(self, node: StorageBase, damaged: Callable[[], Collection[int]]) -> None:
        self._node, self._damaged = node, damaged
        self.socket_name: str | None = None     # for Identify.Answer
        self._words: Any = None
        self._grant: Grant | None = None
        self._reported = 0, 0

    def begin(self, memory: mmap | bytearray, socket_name: str = '') -> None:
        """Offer readers, before the node starts.  `memory` is shared.SIZE bytes of zeros."""
        self._words, self.socket_name = words(memory), socket_name
        self._follow_hidden()

    def end(self) -> None:
        """Offer no readers to further clients."""
        self.socket_name = None

    def current(self) -> list[Change]:
        """Return the changes that bring a new reader up to date.  Call this between turns."""
        if self._grant is None:
            return []
        return [self._grant, *[Admitted(client.id, client.identity)
                               for client in self._node.clients.values() if client.peer]]

    def update(self) -> None:
        """Follow a change of the phase, the table or the list of corrupt records."""
        node, before = self._node, self._grant
        if self._words is None:
            return
        if node.phase != ClusterState.RUNNING:
            if before is not None:
                self._replace(None)
            return
        readable = node.readable.difference(self._damaged())
        if before is not None and readable == before.readable:
            return
        if node.engine.changed and (before is None or not readable <= before.readable):
            node.durable()              # readers see only what is committed
        state: Any = node.state
        self._replace(Grant(self._words[GRANT] + 1, node.id, node.cluster, state.cluster_id,
                            state.history, state.term, node.session, node.table.placement,
                            readable))

    def renew(self) -> None:
        """Suspend each reader until it has received all that was sent to it so far."""
        if self._grant is not None:
            self._replace(self._grant._replace(number=self._words[GRANT] + 1))

    def admitted(self, client: Client) -> None:
        self._publish(Admitted(client.id, client.identity))

    def left(self, client: Client) -> None:
        self._publish(Left(client.id))

    def commit(self, commit: Callable[[], None]) -> None:
        """Call `commit`, while the engine has or has just had a hidden range."""
        self._follow_hidden()           # lowers it
        commit()
        self._follow_hidden()           # raises it

    def served(self) -> int:
        """Return how many objects the readers have ever sent."""
        return 0 if self._words is None else sum(self._words[COUNTS::PER_READER])

    def activity(self) -> tuple[int, int]:
        """Return how many objects and bytes the readers have sent since the last call."""
        if self._words is None:
            return 0, 0
        objects, size = self._reported
        self._reported = total = self.served(), sum(self._words[COUNTS + 1::PER_READER])
        return total[0] - objects, total[1] - size

    def _replace(self, grant: Grant | None) -> None:
        self._grant = grant
        self._words[GRANT] += 1
        self._words[CHANGES] += 1
        self._publish(grant or Stopped())

    def _follow_hidden(self) -> None:
        if self._words is not None:
            tid = self._node.engine.hidden_from()
            tid = MAX_ID if tid is None else tid
            if tid != self._words[HIDDEN_FROM]:
                self._words[HIDDEN_FROM] = tid
                self._words[CHANGES] += 1

    def _publish(self, change: Change) -> None:
        if self._words is not None:
            self._node.batch.effects.append(Publish(change))
