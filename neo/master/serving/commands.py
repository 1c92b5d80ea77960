"""The master's handlers for operator commands (docs/operations.md).

A command that changes the cluster is validated completely against the newest table, and refused
with a reason before anything changes.  It is answered when its table is committed.
"""
from collections.abc import Collection
from typing import Any

from ...cluster.balancing import balance
from ...cluster.balancing.change_text import moves_text
from ...cluster.formatting import rows_text
from ...cluster.ids import node_order
from ...cluster.monitoring.health import (AWAITED_RESTORE, BACKUP_CHECK, COPY, DIVERGED,
                                          HELD_EXPIRY, MIGRATING, MIGRATION, MIGRATION_IN_USE,
                                          MORE_COPIES, UNFINISHED, WHY_DIVERGED)
from ...cluster.nodes.context import Gathering
from ...cluster.nodes.node import Node, Peer, Refused, handles, refused
from ...cluster.table.floor import FLOOR
from ...cluster.table.incomplete import ACCEPT, incomplete_text
from ...cluster.table.partition_table import PartitionTable
from ...protocol.limits import MAX_REPLICAS
from ...protocol.packets import (AddStorages, Check, DescribeIds, DropStorage, KillNode, Leave,
                                 SetClusterState, SetReplicas, Shrink, Tweak)
from ...protocol.types import (MAX_ID, CellState, CheckedRow, ClusterState, ErrorCode, Incomplete,
                               JobProblem, NodeKind, Refusal, RefusalCause, as_reason)
from ..announcements import ordered
from ..import_progress import Imports
from ..last_backup import Backups
from ..refusal import refusals
from .checks import departing_cells
from .checks.comparison import Task
from .copies.more_copies import keep_number
from .copies.rebuild_status import reserve_text
from .copies.retiring import dismiss
from .database_size import size_of_one_copy
from .parts import MasterWithServing
from .reachability.slow_storages import bypasses_slow
from .settings import choices, pack_gc

ADMIN = NodeKind.ADMIN


# -- the cluster as a whole -------------------------------------------------------------------
@handles(SetClusterState, sender=ADMIN)
def set_cluster_state(master: MasterWithServing, peer: Peer, packet: SetClusterState,
                      request_id: int) -> None:
    state = ClusterState(packet.state)
    if state == ClusterState.RUNNING:
        start(master, peer, packet, request_id)
    elif state == ClusterState.STOPPING:
        ordered(master, peer, 'stopping the cluster')
        master.stopping.order(peer, request_id)
    elif state == ClusterState.STARTING_BACKUP:
        master.status.check_runs()
        master.serving.standby.start(peer, request_id, refuses_drill=packet.refuses_drill)
    elif state == ClusterState.STOPPING_BACKUP:
        master.status.check_runs()
        master.serving.standby.stop(peer, request_id)
    else:
        raise refused('the state of the cluster can be set to RUNNING or STOPPING, not to %s',
                      state.name)


def start(master: MasterWithServing, peer: Peer, packet: SetClusterState, request_id: int) -> None:
    if master.phase == ClusterState.STOPPING:
        raise refused('the cluster is stopping')
    if master.phase == ClusterState.RUNNING:
        master.answer(peer, request_id, SetClusterState.Answer('the cluster is already running'))
    else:
        lacks = master.creation.lacks() if master.tables.newest is None else (
            master.phase == ClusterState.RECOVERING and not master.tables.pending
            and master.start_requests.advice())
        if lacks:
            raise Refused(ErrorCode.NOT_READY, lacks)
        master.start_requests.add(peer, request_id)
        ordered(master, peer, 'starting the cluster')
        master.consider()


@handles(DescribeIds, sender=ADMIN)
def describe_ids(master: MasterWithServing, peer: Peer, packet: DescribeIds,
                 request_id: int) -> None:
    serving = master.serving
    refused_for = refusals(serving, master.refusal)
    used = {id: storage.data.space.used for id, storage in master.members.storages.items()}
    jobs = job_problems(master.backups, master.imports,
                        serving.transactions.last_told if serving else None,
                        serving.completeness.reason if serving else Incomplete.NO, refused_for)
    if serving and serving.more_copies.problem:
        jobs += JobProblem(MORE_COPIES, serving.more_copies.problem),
    master.answer(peer, request_id, DescribeIds.Answer(
        master.cluster.id,
        serving.standby.last_shown if serving else 0,
        serving.oids.next - 1 if serving else 0,
        serving.replication.progress() if serving else (),
        serving.packing.progress() if serving else (),
        master.backups.age(serving.transactions.last_told) if serving else master.backups.age(),
        serving.standby.lag() if serving else None,
        choices.marked(master.notes, [part.status() for part in serving.policies])
        if serving else (),
        serving.switching.status() if serving else None,
        used=min(MAX_ID, sum(filter(None, used.values()))),
        size=size_of_one_copy(master.tables.in_force, used) if serving else None,
        protocols=master.members.protocols(),
        jobs=jobs,
        staging=serving.staging.read() if serving else None,
        bypass_slow=bypasses_slow(master.notes) if serving else None,
        set_aside=tuple(serving.bypass_times.set_aside()) if serving else (),
        pack_awaits=as_reason(serving.packing.awaited) if serving else '',
        pack_awaits_standby=bool(serving and serving.packing.awaits_standby()),
        mounted=pack_gc.mounted_database(master.notes, master.tables.in_force) if serving else '',
        version_awaits=serving.versions.awaited() if serving else '',
        clock_gaps=serving.clock_watch.gaps() if serving else (),
        refusal=refused_for[0] if refused_for else None))


def job_problems(backups: Backups, imports: Imports, last_tid: int | None,
                 incomplete: Incomplete, refused_for: list[Refusal]) -> tuple[JobProblem, ...]:
    """`last_tid` is None while it is unknown, and with it whether applications have committed."""
    found = []
    for refusal in refused_for:
        # The table shows an unfinished restore or refresh, which needs no person to decide.
        if refusal.cause in (RefusalCause.SERVER, RefusalCause.EARLIER_BACKUP):
            found.append(JobProblem(AWAITED_RESTORE, refusal.text))
            break
    if failure := backups.failed_check():
        found.append(JobProblem(BACKUP_CHECK, failure))
    if directories := backups.held():
        found.append(JobProblem(HELD_EXPIRY, 'expired files stay in %s, because only they know the'
                                ' blobs that a restore has left out. The log of the backup says'
                                ' how to recover those, or to give them up' % directories))
    if directories := backups.diverged():
        found.append(JobProblem(DIVERGED, 'the backup in %s has diverged, or is unconfirmed, so a'
                                ' restore may return other data: %s. First restore this cluster if'
                                ' it has the wrong data. Then decide for its data'
                                ' with `neobackup --make-default`' % (directories, WHY_DIVERGED)))
    if incomplete is Incomplete.PROMOTED:
        found.append(JobProblem(COPY, '%s: restore a backup. %s' % (
            incomplete_text(incomplete), ACCEPT)))
    elif incomplete in (Incomplete.FIRST_COPY, Incomplete.UPSTREAM):
        found.append(JobProblem(COPY, incomplete_text(incomplete)))
    elif imports.has_unfinished_migration():
        if last_tid is None:
            found.append(JobProblem(MIGRATION, UNFINISHED))
        elif imports.has_commits_after_migration(last_tid):
            found.append(JobProblem(MIGRATION, MIGRATION_IN_USE, is_in_use=True))
        else:
            found.append(JobProblem(MIGRATION, MIGRATING, is_in_use=False))
    return tuple(found)


@handles(Check, sender=ADMIN)
def check(master: MasterWithServing, peer: Peer, packet: Check, request_id: int) -> None:
    master.status.check_runs()
    if packet.min_tid > packet.max_tid:
        raise refused('the first TID is above the last one')
    checking = master.serving.checking
    if checking.progress:
        raise refused('another check is in progress: %s', checking.progress)
    references: dict[int, str | None] = {}
    for asked in packet.rows:
        references.update(dict.fromkeys(*checked(master.tables.in_force, asked)))
    ordered(master, peer, 'the check of %s begins', rows_text(sorted(references)))
    checking.order([Task(partition, reference, packet.min_tid, packet.max_tid)
                    for partition, reference in sorted(references.items())])
    tables, disputes = master.tables, checking.disputes()
    answer = Check.Answer(check_text(tables.in_force, sorted(references)))
    newest = tables.newest              # it may say so, and not be committed yet
    if disputes == newest.disputes == tables.in_force.disputes:
        master.answer(peer, request_id, answer)
    else:
        master.serving.commands.write(peer, request_id, newest.with_disputes(disputes), answer)


def check_text(table: PartitionTable, partitions: list[int]) -> str:
    alone = [partition for partition in partitions if len(table.readable[partition]) == 1]
    text = '%s: %s. To see what cannot be repaired: neoctl print summary' % (
        rows_text(partitions), 'checking the records' if alone == partitions
        else 'comparing the copies, and repairing those that differ')
    if alone:
        text += ('. Only one copy of %s can be read: it is scanned for corrupt records, not'
                 ' compared' % rows_text(alone))
    return text


def checked(table: PartitionTable, asked: CheckedRow) -> tuple[Collection[int], str | None]:
    """Return the partitions and the reference that the operator named; a reference applies only
    where its copy is readable."""
    partition, reference = asked
    if partition is not None and partition >= table.partitions:
        raise refused('there is no partition %d: the cluster has partitions 0 to'
                      ' %d', partition, table.partitions - 1)
    partitions = list(range(table.partitions)) if partition is None else [partition]
    if reference is not None:
        partitions = [partition for partition in partitions
                      if reference in table.readable[partition]]
        if not partitions:
            raise refused('%s has no readable copy of %s', reference,
                          'any partition' if partition is None else 'partition %d' % partition)
    return partitions, reference


# -- which storages, and what they have ---------------------------------------------------------
@handles(AddStorages, sender=ADMIN)
def add(master: MasterWithServing, peer: Peer, packet: AddStorages, request_id: int) -> None:
    master.status.check_runs()
    storages = master.storages
    waiting = [id for id in storages.all() if not storages.belongs(id)]
    if not waiting and not packet.nodes:
        raise refused('no storage is waiting to be added')
    spared = [] if packet.nodes else storages.in_reserve()
    notes = [reserve_text(id) for id in spared]
    ids = sorted(set(packet.nodes or waiting).difference(spared), key=node_order)
    if not ids:
        raise refused('%s', '. '.join(notes))
    for id in ids:
        if id not in waiting:
            raise refused('%s already belongs to the cluster' if storages.belongs(id)
                          else 'there is no storage %s: only a running storage can be added', id)
    checks, joined = master.serving.reachability.checks, master.members.storages
    if not all(storages.is_ready(id) and not checks.is_open(joined[id]) for id in ids):
        master.serving.commands.park(peer, packet, request_id)
        return
    for id in ids:
        if checks.has_failed(joined[id]) or joined[id].data.unreachable:
            raise refused('%s cannot be added: %s', id,
                          master.serving.reachability.describe(joined[id]))
    master.members.set_added(ids, True)
    ordered(master, peer, '%s %s added', ', '.join(ids), 'is' if len(ids) == 1 else 'are')

    def tell() -> None:
        for id in ids:
            master.announcements.changed(id)
    added = '%s belong%s to the cluster now. To move partitions there: neoctl tweak' % (
        ', '.join(ids), 's' * (len(ids) == 1))
    answer = AddStorages.Answer('. '.join([*notes, added]))
    master.serving.commands.write(peer, request_id, master.tables.newest.next(), answer, tell)


@handles(Tweak, sender=ADMIN)
def tweak(master: MasterWithServing, peer: Peer, packet: Tweak, request_id: int) -> None:
    master.status.check_runs()
    for id in packet.leaving:
        master.storages.check(id)
    serving, before = master.serving, master.tables.newest
    leaving = {*packet.leaving, *before.leaving}
    homes = master.storages.takers(leaving)
    try:
        wanted = balance.tweak(before, homes, leaving, master.storages.disk_sizes(homes))
    except balance.Impossible as impossible:
        raise refused('%s', impossible) from None
    table = serving.kept_cells.keep(before, wanted)
    away = [id for id in master.storages.staying(leaving) if id not in homes]
    moves, taken = moves_text(before, table), departing_cells.taken(wanted, table)
    words = [moves or 'there is nothing to change'] if moves or not taken else []
    if taken:
        words.append('Out-of-date copies on %s will be removed once the remaining copies have been'
                     ' verified' % ', '.join(sorted({id for _, id in taken}, key=node_order)))
    if away:
        words.append('Not available, and left as %s: %s' % (
            'it is' if len(away) == 1 else 'they are', ', '.join(away)))
    kept = serving.last_copies.kept_text(table)
    if kept:
        words.append(kept)
    if table.rows == before.rows:
        table = before
    elif table.rebuild.stand_ins:       # the operator's placement stays when storages return
        table = table.with_rebuild(table.rebuild._replace(stand_ins=()))
    answer = Tweak.Answer('. '.join(words), table.pack())
    if not packet.dry_run:
        serving.departures.tweaked(taken)
    if packet.dry_run or table is before:
        master.answer(peer, request_id, answer)
        serving.replication.settle()
    else:
        ordered(master, peer, 'tweak: %s', moves)
        master.serving.commands.write(peer, request_id, table, answer)


@handles(DropStorage, sender=ADMIN)
def drop(master: MasterWithServing, peer: Peer, packet: DropStorage, request_id: int) -> None:
    master.status.check_runs()
    id = packet.node
    master.storages.check(id)
    last_copies, before = master.serving.last_copies, master.tables.newest
    last_copies.check(id, 'dropped')
    feeds = [partition for partition, cells in enumerate(before.rows)
             if cells.get(id) == CellState.FEEDING and CellState.OUT_OF_DATE in cells.values()]
    if feeds and id in master.members.storages and id not in before.leaving:
        raise refused('%s cannot be dropped until other storages have replicated %s from it (neoctl'
                      ' print summary). To skip the wait: neoctl kill %s, then neoctl drop --now'
                      ' %s', id, rows_text(feeds), id, id)
    needed = id in master.members.storages and last_copies.reason(id)
    if needed:
        raise refused('%s: wait until that is resolved (neoctl print summary). If losing these'
                      ' records is acceptable: neoctl kill %s, then neoctl drop --now %s',
                      needed, id, id)
    try:
        table = balance.dropped(before, [id])
    except balance.Impossible as impossible:
        raise refused('%s cannot be dropped: %s', id, impossible) from None
    master.members.set_added([id], False)
    dropped = master.serving.dropped
    text = dropped.text(table, [id])
    ordered(master, peer, '%s', text)
    master.serving.commands.write(peer, request_id, table, DropStorage.Answer(text),
                                lambda: dropped.dismiss([id]))


@handles(SetReplicas, sender=ADMIN)
def set_replicas(master: MasterWithServing, peer: Peer, packet: SetReplicas,
                 request_id: int) -> None:
    master.status.check_runs()
    replicas, before = packet.replicas, master.tables.newest
    count = len(master.storages.staying(before.leaving))
    if replicas > MAX_REPLICAS:
        raise refused('%d replicas are too many: the maximum is %d', replicas, MAX_REPLICAS)
    if replicas >= count:
        raise refused('%d replicas need %d storages in the cluster, and there %s', replicas,
                      replicas + 1, 'is 1' if count == 1 else 'are %d' % count)
    if replicas == before.replicas:
        text = 'there is nothing to change: the number of replicas is already %d' % replicas
    else:
        text = 'the number of replicas is now %d, it was %d' % (replicas, before.replicas)
        ordered(master, peer, '%s', text)
        if master.floor.below and replicas < FLOOR:
            text += '. Commits may be on one disk until you raise it again'
        else:
            text += '. To %s copies: neoctl tweak' % (
                'make' if replicas > before.replicas else 'remove')
    table = before.next(replicas=replicas)
    keep_number(master.notes)
    master.floor.prepare_replicas(table)
    # Storages sync the notes with this table.  The next primary needs one of them to start.
    storages = {storage.id: storage for storage in master.tables.present()}
    master.serving.commands.write(peer, request_id, table, SetReplicas.Answer(text), told=storages)


@handles(Shrink, sender=ADMIN)
def shrink(master: MasterWithServing, peer: Peer, packet: Shrink, request_id: int) -> None:
    master.status.check_runs()
    storages = [storage for id, storage in master.members.storages.items()
                if master.storages.is_ready(id)]

    def done(master: Node, answers: dict[Peer, Any]) -> None:
        if peer.connection in master.peers:
            master.answer(peer, request_id, Shrink.Answer('; '.join(
                '%s: %s' % (storage.id, 'connection lost' if answer is None else answer.message)
                for storage, answer in answers.items())))
    ordered(master, peer, 'shrinking the databases of %s', ', '.join(
        [storage.id for storage in storages]))
    Gathering(master, dict.fromkeys(storages, packet), done)


@handles(KillNode, sender=ADMIN)
def kill(master: MasterWithServing, peer: Peer, packet: KillNode, request_id: int) -> None:
    id = packet.node
    node = master.members.joined.get(id)
    if id == master.id:
        raise refused('%s is the primary: stop it on its machine, or stop the cluster with'
                      ' neoctl stop', id)
    if id in master.members.masters():
        raise refused('%s is a master: stop it on its machine', id)
    if node is None:
        raise refused('%s is not running', id)
    name = master.members.describe(id)
    if node.kind == NodeKind.CLIENT:
        ordered(master, peer, '%s is disconnected', name)
        master.part(node, 'it was disconnected by the operator')
        master.answer(peer, request_id, KillNode.Answer(
            '%s was disconnected, and its locks were released. It will reconnect'
            ' automatically' % name))
        return
    if node.kind == NodeKind.STORAGE:
        master.status.check_runs()
        master.serving.last_copies.check(id, 'killed')
    ordered(master, peer, 'asking %s to exit', name)
    if node is not peer:
        dismiss(master, node, 'it was killed by the operator')
    master.answer(peer, request_id, KillNode.Answer('%s was asked to exit' % name))
    if node is peer:
        master.send(peer, Leave('it was killed by the operator'))
