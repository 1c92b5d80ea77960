"""The time of the last backup: backup tools report it, and storages keep it for later primaries
(docs/design/backups.md)."""
from typing import TYPE_CHECKING, Any

from ..cluster.context import Gathering
from ..cluster.ids import tid_text
from ..cluster.node import Node, Peer, Refused, handles, refused
from ..protocol.limits import CLOCK_TOLERANCE
from ..protocol.packets import BackupKept, KeepBackup, ReportBackup
from ..protocol.types import Backup, BackupAge, ClusterState, ErrorCode, NodeKind
from .members import Members

if TYPE_CHECKING:
    from .node import Master


class Backups:

    def __init__(self, node: Node, members: Members) -> None:
        self._node, self._members = node, members
        self.last: Backup | None = None
        self._writing = False           # storages have not answered yet

    def age(self) -> BackupAge | None:
        return self.last and BackupAge(self.last, max(0, int(self._node.now - self.last.time)), 0)

    def learn(self, backup: Backup) -> None:
        """Record a backup, unless it is dated in the future: it would hide all later ones."""
        if backup.time <= self._node.now + CLOCK_TOLERANCE and (
                self.last is None or backup.time >= self.last.time):
            self.last = backup

    def report(self, client: Peer, request_id: int, backup: Backup) -> None:
        """Record a backup on the storages, one at a time: each costs an fsync.  Raises Refused."""
        if self._writing:
            raise Refused(ErrorCode.NOT_READY, 'another backup is being recorded')

        def written(node: Node, answers: dict[Peer, Any]) -> None:
            self._writing = False
            if client.connection not in node.peers:
                return
            if answers and KeepBackup.Answer not in map(type, answers.values()):
                node.refuse(client, request_id, ErrorCode.NOT_READY,
                            'no storage has recorded the backup')
            else:
                node.answer(client, request_id, ReportBackup.Answer())

        self.learn(backup)
        self._writing = True
        Gathering(self._node, {peer: KeepBackup(self.last or backup)
                               for peer in self._members.obedient()
                               if peer.kind == NodeKind.STORAGE and peer.knows(KeepBackup)},
                  written)


@handles(ReportBackup, sender=NodeKind.CLIENT, phase=ClusterState.RUNNING)
def report_backup(master: 'Master', peer: Peer, packet: ReportBackup, request_id: int) -> None:
    last = master.serving.transactions.last_told
    if packet.tid > last:
        raise refused('the backup ends after the last transaction, %s', tid_text(last))
    backup = Backup(packet.tid, max(0.0, float(master.now - packet.age)))
    master.backups.report(peer, request_id, backup)
    master.serving.holds.backed_up(peer, backup)


@handles(BackupKept, sender=NodeKind.STORAGE)
def backup_kept(master: 'Master', peer: Peer, packet: BackupKept, request_id: int) -> None:
    master.backups.learn(packet.backup)
