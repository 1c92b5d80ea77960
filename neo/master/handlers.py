"""Packet handlers for the parts in this directory, which outlast a term."""
import logging

from ..cluster.ids import tid_text
from ..cluster.nodes.node import Peer, handles, refused
from ..cluster.table.floor import copies_needed
from ..cluster.table.incomplete import is_partial
from ..protocol.packets import (AlertsSent, BackupKept, ConflictsMet, DescribeActivity,
                                DescribeConflicts, DescribeVitals, DiskFull,
                                ForgetAdmin, KeepNotes, ReportBackup, ReportBackupCheck,
                                ReportDivergence, ReportMigration, TidsAcknowledged)
from ..protocol.types import Backup, ClusterState, NodeKind
from .serving.parts import MasterWithServing

ADMIN = NodeKind.ADMIN


@handles(TidsAcknowledged, sender=NodeKind.MASTER)
def tids_acknowledged(master: MasterWithServing, peer: Peer, packet: TidsAcknowledged,
                      request_id: int) -> None:
    if packet.serving and peer is master.voter.leader:
        master.acknowledged.begin(packet.history, packet.tids)
    elif master.serving is None:
        master.acknowledged.learn(packet.history, packet.tids)


@handles(DescribeActivity, sender=NodeKind.ADMIN)
def describe_activity(master: MasterWithServing, peer: Peer, packet: DescribeActivity,
                      request_id: int) -> None:
    master.answer(peer, request_id, master.activity.describe())


@handles(DescribeVitals, sender=NodeKind.ADMIN)
def describe_vitals(master: MasterWithServing, peer: Peer, packet: DescribeVitals,
                    request_id: int) -> None:
    master.answer(peer, request_id, master.vitals.describe())


@handles(ConflictsMet, sender=NodeKind.CLIENT)
def conflicts_met(master: MasterWithServing, peer: Peer, packet: ConflictsMet,
                  request_id: int) -> None:
    master.conflicts.add(master.now, packet)


@handles(DescribeConflicts, sender=NodeKind.ADMIN)
def describe_conflicts(master: MasterWithServing, peer: Peer, packet: DescribeConflicts,
                       request_id: int) -> None:
    master.answer(peer, request_id, master.conflicts.describe(master.now, packet.since))


@handles(ReportBackup, sender=NodeKind.CLIENT, phase=ClusterState.RUNNING)
def report_backup(master: MasterWithServing, peer: Peer, packet: ReportBackup,
                  request_id: int) -> None:
    last = master.serving.transactions.last_told
    if packet.tid > last:
        raise refused('the backup ends after the last transaction, %s', tid_text(last))
    is_extra = master.serving.holds.is_exporting(peer) and master.serving.registry.has_directory()
    if is_extra or is_partial(master.serving.completeness.reason):
        master.answer(peer, request_id, ReportBackup.Answer())      # it must not end a warning
        return
    backup = Backup(packet.tid, max(0.0, float(master.backups.now() - packet.age)))
    master.backups.report(peer, request_id, backup)
    master.serving.holds.backed_up(peer, backup)


@handles(ReportBackupCheck, sender=NodeKind.CLIENT, phase=ClusterState.RUNNING)
def report_check(master: MasterWithServing, peer: Peer, packet: ReportBackupCheck,
                 request_id: int) -> None:
    if not packet.is_missing:
        master.backups.set_found(packet.directory, True)
    if master.serving.registry.has_had_backup(packet.directory):
        master.backups.checked(packet.directory, packet.passed)
    answer_when_durable(master, peer, request_id, ReportBackupCheck.Answer())


@handles(ReportDivergence, sender=NodeKind.CLIENT, phase=ClusterState.RUNNING)
def report_divergence(master: MasterWithServing, peer: Peer, packet: ReportDivergence,
                      request_id: int) -> None:
    master.backups.set_diverged(packet.directory, packet.is_undecided)
    master.answer(peer, request_id, ReportDivergence.Answer())


@handles(BackupKept, sender=NodeKind.STORAGE)
def backup_kept(master: MasterWithServing, peer: Peer, packet: BackupKept, request_id: int) -> None:
    master.backups.learn(packet.backup)


def answer_when_durable(master: MasterWithServing, peer: Peer, request_id: int,
                        answer: object) -> None:
    """Answer once the storages have synced the notes that they were sent."""
    def synced() -> None:
        if peer.connection in master.peers:
            master.answer(peer, request_id, answer)
    master.serving.oids.flush(synced)


@handles(ReportMigration, sender=NodeKind.CLIENT, phase=ClusterState.RUNNING)
def report_migration(master: MasterWithServing, peer: Peer, packet: ReportMigration,
                     request_id: int) -> None:
    if packet.finished:
        master.imports.end_migration()
    else:
        master.imports.begin_migration()
    answer_when_durable(master, peer, request_id, ReportMigration.Answer())


@handles(KeepNotes, sender=NodeKind.STORAGE)
def notes_kept(master: MasterWithServing, peer: Peer, packet: KeepNotes, request_id: int) -> None:
    master.notes.learn(packet.notes)
    master.roster.load(master.notes)
    master.sent_alerts.load(master.notes)
    master.announcements.places_changed()


@handles(DiskFull, sender=NodeKind.STORAGE)
def disk_is_full(master: MasterWithServing, peer: Peer, packet: DiskFull, request_id: int) -> None:
    """Mark its cells out of date, except those that commits need: for these it refuses writes."""
    if master.phase != ClusterState.RUNNING:
        return                          # stale; the next refused write repeats the report
    table, storages = master.tables.newest, master.members.storages
    needed = copies_needed(table, master.floor.current)
    cells = [(partition, id) for partition, id in table.cells_of([peer.id])
             if sum(other in storages for other in table.readable[partition]) > needed[partition]]
    if cells:
        peer.data.full = True
        master.log('the disk of %s is full: continuing without it; its copies are out of date (%d'
                   ' partitions)', master.members.describe(peer.id), len(cells),
                   level=logging.WARNING)
        # It stays connected, and must know what it lacks before more is acknowledged.
        master.tables.outdate(cells, concerned=[peer.id])


@handles(ForgetAdmin, sender=ADMIN)
def forget_admin(master: MasterWithServing, peer: Peer, packet: ForgetAdmin,
                 request_id: int) -> None:
    master.status.check_runs()
    id = packet.node
    if id in master.members.admins:
        raise refused('%s is running: stop it first', id)
    if id not in master.roster.absent():
        raise refused('there is no admin node %s: see neoctl print node', id)
    master.log('%s is forgotten (ordered by %s)', id, peer.id)
    master.roster.forget(id)
    master.announcements.places_changed()
    master.save_reports()
    master.answer(peer, request_id, ForgetAdmin.Answer('%s is no longer listed' % id))


@handles(AlertsSent, sender=NodeKind.ADMIN)
def alerts_sent(master: MasterWithServing, peer: Peer, packet: AlertsSent, request_id: int) -> None:
    master.sent_alerts.report(peer, packet)
