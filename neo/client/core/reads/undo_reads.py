"""The reads that prepare an undo, and those for the undo log."""
from typing import TYPE_CHECKING, Any

from ....protocol.packets import FindEarlier, PrepareUndo
from .scans import RowsRead

if TYPE_CHECKING:
    from ..client import Client


class Preparation(RowsRead):
    """Result: `[Undone]`, or Regroup."""

    __slots__ = ()

    def __init__(self, tid: int, partitions: tuple[int, ...], oids: tuple[int, ...]) -> None:
        super().__init__(PrepareUndo(tid, oids), partitions)

    def ids(self) -> tuple[int, ...]:
        return self.packet.tid, *self.packet.oids

    def makes_sense(self, answer: Any) -> bool:
        tid, oids = self.packet.tid, set(self.packet.oids)
        return answer.tid == tid and all(
            undone.oid in oids and undone.current >= tid
            and (undone.before is None or undone.before < tid) for undone in answer.objects)

    def take(self, client: 'Client', answer: Any) -> None:
        self.succeed(client, list(answer.objects))


class Earlier(RowsRead):
    """Result: a tid or None, or Regroup."""

    __slots__ = ()

    def __init__(self, partitions: tuple[int, ...], before: int, count: int) -> None:
        super().__init__(FindEarlier(before, count), partitions)

    def ids(self) -> tuple[int, ...]:
        return self.packet.before,

    def makes_sense(self, answer: Any) -> bool:
        return answer.tid is None or answer.tid < self.packet.before

    def take(self, client: 'Client', answer: Any) -> None:
        self.succeed(client, answer.tid)
