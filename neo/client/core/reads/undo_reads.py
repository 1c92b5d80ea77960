"""What is read from storages before something is undone, or chosen to be."""
from ....protocol.packets import FindEarlier, PrepareUndo
from .scans import RowsRead


class Preparation(RowsRead):
    """Result: `[Undone]`, or Regroup."""

    __slots__ = ()

    def __init__(self, tid, rows, oids):
        super().__init__(PrepareUndo(tid, oids), rows)

    def ids(self):
        return self.packet.tid, *self.packet.oids

    def makes_sense(self, answer):
        tid, oids = self.packet.tid, set(self.packet.oids)
        return answer.tid == tid and all(
            undone.oid in oids and undone.current >= tid
            and (undone.before is None or undone.before < tid) for undone in answer.objects)

    def take(self, client, answer):
        self.succeed(client, list(answer.objects))


class Earlier(RowsRead):
    """Result: a tid or None, or Regroup."""

    __slots__ = ()

    def __init__(self, rows, before, count):
        super().__init__(FindEarlier(before, count), rows)

    def ids(self):
        return self.packet.before,

    def makes_sense(self, answer):
        return answer.tid is None or answer.tid < self.packet.before

    def take(self, client, answer):
        self.succeed(client, answer.tid)
