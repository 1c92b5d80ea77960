"""The primary's part of `neoctl print holds` and `neoctl retire`.  neoctl handles the buckets."""
from ....cluster.formatting import duration
from ....cluster.ids import standby_key, time_of, utc
from ....cluster.nodes.node import Peer, handles, refused
from ....cluster.table.blob_settings import pin_of
from ....protocol.limits import RECENT_CONTACT
from ....protocol.packets import DescribeHolds, RetireHolder
from ....protocol.types import HolderInfo, NodeKind
from ...announcements import ordered
from ..parts import MasterWithServing, Serving
from .registry import BACKUP, STANDBY, Dependent


@handles(DescribeHolds, sender=NodeKind.ADMIN)
def describe_holds(master: MasterWithServing, peer: Peer, packet: DescribeHolds,
                   request_id: int) -> None:
    master.status.check_runs()
    serving = master.serving
    deadlines = serving.limited_holds.deadlines()
    entries = {(entry.kind, entry.id): entry for entry in _dependents(serving)}
    for client, entry in serving.holds.running.items():
        if not serving.registry.get(BACKUP, entry.key):
            entries[BACKUP, client.id] = entry
        elif entry.id not in deadlines:         # only this run holds
            entries[BACKUP, entry.id] = entry
            deadlines[entry.id] = deadlines.get(client.id, 0)
    master.answer(peer, request_id, DescribeHolds.Answer(tuple([
        HolderInfo(entry.kind, id, entry.name or id, entry.copied, int(entry.contact), entry.tid,
                   int(deadlines.get(id, 0)), entry.pin) for (_, id), entry in entries.items()])))


def _dependents(serving: Serving) -> list[Dependent]:
    """A running backup is in contact, and so is a site that reports but does not replicate."""
    present = {(entry.kind, entry.key) for entry in serving.holds.running.values() if entry.key}
    if serving.sites.other is not None:
        present.add((STANDBY, standby_key(serving.sites.other.cluster_id)))
    now = serving.holds.now()
    return [entry._replace(contact=now) if (entry.kind, entry.key) in present else entry
            for entry in serving.registry.dependents()]


@handles(RetireHolder, sender=NodeKind.ADMIN)
def retire_holder(master: MasterWithServing, peer: Peer, packet: RetireHolder,
                  request_id: int) -> None:
    master.status.check_runs()
    master.check_no_change()
    serving, table = master.serving, master.tables.newest
    entry = next((entry for entry in _dependents(serving) if entry.id == packet.id), None)
    if entry is None:
        raise refused('%s is not registered. A first backup or an export holds only while it runs:'
                      ' stop it', packet.id)
    effects = _effects(entry)
    if serving.sites.drills.is_running and entry.key == standby_key(table.upstream.cluster_id):
        effects += '. It is the upstream of this drill, whose end may then need a full copy'
    silence = max(0.0, serving.holds.now() - entry.contact)
    if silence < RECENT_CONTACT * serving.registry.limit(entry) and not packet.force:
        arguments = serving.registry.argument(entry) + ' -n' * packet.dry_run
        raise refused('%s was heard from %s ago, and may still be in use. %s. If it is stopped for'
                      ' good, run `neoctl retire %s --force`', entry.title, duration(silence),
                      'Once it is retired, ' + effects, arguments)
    blobs = table.policies.blobs
    pinned = blobs.standbys
    if entry.kind == STANDBY and not table.follows:
        pinned = tuple([standby for standby in pinned if pin_of(standby.cluster_id) != entry.pin])
    if pinned != blobs.standbys:
        master.check_writable()
    answer = RetireHolder.Answer('%s %s retired: %s' % (
        entry.title, 'would be' if packet.dry_run else 'is', effects))
    if packet.dry_run:
        master.answer(peer, request_id, answer)
        return
    ordered(master, peer, '%s', answer.message)
    serving.registry.retire(entry)
    # Even if it is unchanged, the table makes the notes durable before the answer.
    policies = table.policies._replace(blobs=blobs._replace(standbys=pinned))
    serving.commands.write(peer, request_id, table.with_policies(policies), answer)


def _effects(entry: Dependent) -> str:
    def after(tid: int) -> str:
        return 'after ' + utc(time_of(tid)) if tid else 'from the beginning'
    if entry.kind == BACKUP:
        return 'packs may remove the restore points that it lacks, ' + after(entry.tid)
    text = 'packs may remove the history that it lacks, ' + after(entry.copied)
    if entry.tid < entry.copied:
        text += ', and the restore points that its backups lack, ' + after(entry.tid)
    return text + ('. Its fencing delay ends: after an outage, this cluster accepts commits without'
                   ' waiting to learn whether that standby has taken over')
