"""When the last backup was made: a storage keeps that for later primaries.

It is a named value of the engine, outside State; older releases ignore it.
"""
from ..cluster.node import Peer, handles
from ..protocol.packets import BackupKept, KeepBackup
from ..protocol.types import Backup, ClusterState, NodeKind
from .base import StorageBase

NAME = 'backup'                 # (tid, milliseconds since 1970)


def report(node: StorageBase, master: Peer) -> None:
    """Send it to a master that has been granted a term."""
    kept = node.engine.get(NAME)
    if kept is not None:
        tid, milliseconds = kept
        node.send(master, BackupKept(Backup(tid, milliseconds / 1000)))


@handles(KeepBackup, sender=NodeKind.MASTER, phase=ClusterState.RUNNING)
def keep_backup(node: StorageBase, peer: Peer, packet: KeepBackup, request_id: int) -> None:
    node.engine.put(NAME, (packet.backup.tid, int(packet.backup.time * 1000)))
    node.durable()
    node.answer(peer, request_id, KeepBackup.Answer())
