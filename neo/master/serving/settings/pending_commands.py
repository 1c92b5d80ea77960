"""Operator commands that are waiting for their table to be committed, or for a storage."""
from collections.abc import Callable, Mapping
from typing import Any

from ....cluster.nodes.context import Gathering
from ....cluster.nodes.node import IN_DOUBT, Node, Peer
from ....cluster.table.partition_table import PartitionTable
from ....protocol.packets import AddStorages, Ping
from ....protocol.types import ErrorCode
from ...tables import Tables


class PendingCommands:

    def __init__(self, node: Node, tables: Tables) -> None:
        self._node, self._tables = node, tables
        self._waiting: dict[tuple[Peer, int], None] = {}    # with request ids
        self._parked: list[tuple[Peer, AddStorages, int]] = []

    def park(self, peer: Peer, packet: AddStorages, request_id: int) -> None:
        """Defer a command until a joining storage is ready."""
        self._parked.append((peer, packet, request_id))

    def take_parked(self) -> list[tuple[Peer, AddStorages, int]]:
        """Return the deferred commands, after a storage became ready or disconnected."""
        parked, self._parked = self._parked, []
        return parked

    def defer(self, peer: Peer, packet: Any, request_id: int,
              handler: Callable[..., None]) -> Callable[[], None]:
        """Return a function that passes this request to `handler`, unless the term has ended."""
        key = peer, request_id
        self._waiting[key] = None

        def resume() -> None:
            if key in self._waiting:
                del self._waiting[key]
                self._node.handle_late(handler, [(peer, packet, request_id)])
        return resume

    def write(self, peer: Peer, request_id: int, table: PartitionTable, answer: Any,
              then: Callable[[], None] | None = None,
              told: Mapping[str, Peer] | None = None) -> None:
        """Write `table`.  Once it is committed, and the nodes in `told` have received it, call
        `then()` and answer."""
        key = peer, request_id
        self._waiting[key] = None

        def in_force() -> None:
            Gathering(self._node, {other: Ping() for other in (told or {}).values()},
                      lambda node, answers: done())

        def done() -> None:
            if key in self._waiting:    # otherwise the term has ended meanwhile
                del self._waiting[key]
                if then is not None:
                    then()
                if peer.connection in self._node.peers:
                    self._node.answer(peer, request_id, answer)
        self._tables.write(table, in_force)

    def give_up(self) -> None:
        waiting, self._waiting = self._waiting, {}
        for peer, request_id in waiting:
            if peer.connection in self._node.peers:
                self._node.refuse(peer, request_id, ErrorCode.NOT_READY, 'the cluster has stopped'
                                  ' serving. ' + IN_DOUBT)
