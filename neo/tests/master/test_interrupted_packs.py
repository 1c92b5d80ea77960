"""Packs and collections stop for each of their obstacles, before whichever step it arises."""
import pytest

from neo.cluster.table.collecting import nothing_removed
from neo.protocol import packets
from neo.protocol.types import CHUNKS, ClusterState, HoldKind, Imported, Outcome

from .conversation import begin, finish
from .interruptions import (FOREVER, MEMBERSHIP, Event, Procedure, Steps, cluster_stops,
                            import_begins, interrupt_each_step,
                            other_site_takes_over, restore_begins, table_is_pending, term_ends)


# -- automatic packs ------------------------------------------------------------------------------
class AutomaticPack(Procedure):

    seconds = 8                 # beyond the timeout of its poll

    def __init__(self) -> None:
        super().__init__()
        self.talk.client()              # so that the poll continues after one answer
        self.admin.say(packets.SetPolicy('keep-history', 0))

    def script(self) -> Steps:
        return self.ticks()

    def is_decided(self) -> bool:
        return self.tables.newest.packed > self.first


def hold(pack: Procedure, kind: HoldKind) -> Steps:
    pack.client.say(packets.HoldHistory(kind, pack.first, 7))
    yield None
    pack.client.say(packets.HoldHistory(kind, None, 7))


def backup_begins(pack: Procedure) -> Steps:
    return hold(pack, HoldKind.BACKUP)


def standby_reports(pack: Procedure) -> Steps:
    return hold(pack, HoldKind.STANDBY)


def snapshot_opens(pack: Procedure) -> Steps:
    pack.snapshots[pack.client] = pack.first
    yield from hold(pack, HoldKind.SNAPSHOT)
    pack.snapshots.clear()


def backup_is_reported(pack: Procedure) -> Steps:
    pack.client.say(packets.ReportBackup(pack.first, 0))
    yield None
    pack.admin.say(packets.ReleaseHold('backup'))


def backup_disconnects(pack: Procedure) -> Steps:
    pack.client.say(packets.HoldHistory(HoldKind.BACKUP, pack.first, 7))
    pack.client.leave()
    yield None


def silent_client_returns(pack: Procedure) -> Steps:
    client = pack.talk.client(cluster_id=pack.talk.node.cluster.id)
    return pack.withhold(packets.OldestSnapshot, client)


def batch_is_imported(pack: Procedure) -> Steps:
    finish(pack.client, begin(pack.client), pack.storages, imposed=(Imported(pack.last + 1, (0,)),))
    yield None
    finish(pack.client, begin(pack.client), pack.storages)      # an application uses the copy


def all_history_is_kept(pack: Procedure) -> Steps:
    pack.admin.say(packets.SetPolicy('keep-history', None))
    yield None
    pack.admin.say(packets.SetPolicy('keep-history', 0))


def more_history_is_kept(pack: Procedure) -> Steps:
    pack.admin.say(packets.SetPolicy('keep-history', 86400))
    yield None
    pack.admin.say(packets.SetPolicy('keep-history', 0))


def client_packs(pack: Procedure) -> Steps:
    pack.client.say(packets.OrderPack(pack.first, 0))
    yield None
    pack.client.leave()


def standby_role_is_requested(pack: Procedure) -> Steps:
    pack.admin.say(packets.SetClusterState(ClusterState.STARTING_BACKUP))
    yield None


def storage_catches_up(pack: Procedure) -> Steps:
    pack.storages[0].leave()
    storage = pack.reconnect(0)
    pack.answer_all(*MEMBERSHIP)
    return pack.withhold(packets.Fill, storage)


def truncation_begins(pack: Procedure) -> Steps:
    pack.admin.say(packets.Truncate(pack.first))
    pack.answer_all(packets.FindLast)
    if not pack.admin.hears(packets.Error):
        pack.withheld |= {(storage, packets.RequestTerm) for storage in pack.storages}
        yield FOREVER


@pytest.mark.long
@pytest.mark.parametrize('event', [
    backup_begins, backup_is_reported, backup_disconnects, standby_reports, snapshot_opens,
    silent_client_returns, import_begins, batch_is_imported, restore_begins,
    all_history_is_kept, more_history_is_kept, client_packs, standby_role_is_requested,
    storage_catches_up, truncation_begins, table_is_pending, other_site_takes_over, cluster_stops,
    term_ends])
def test_an_automatic_pack_stops(event: Event) -> None:
    interrupt_each_step(AutomaticPack, event)


# -- ordered packs --------------------------------------------------------------------------------
class OrderedPack(Procedure):

    def __init__(self) -> None:
        super().__init__()
        self.packer = self.talk.client()

    def script(self) -> Steps:
        self.packer.say(packets.OrderPack(self.last, 0))
        yield None
        yield from self.ticks()

    def is_decided(self) -> bool:
        return bool(self.tables.newest.last_pack.tid)


def undo_stays_open(pack: Procedure) -> Steps:
    if pack.has_old_table(pack.client, lambda table: table.packed):
        yield from pack.withhold(packets.TableChanged, pack.client)


def undo_is_finishing(pack: Procedure) -> Steps:
    if pack.has_old_table(pack.client, lambda table: table.packed):
        finish(pack.client, begin(pack.client), pack.storages, oids=(0,))
        yield from pack.withhold(packets.Lock, pack.storages[0])


def unaware_client_joins(pack: Procedure) -> Steps:
    if not pack.tables.in_force.packed:
        yield from pack.withhold(packets.TableChanged, pack.talk.client())


@pytest.mark.parametrize('event', [
    undo_stays_open, undo_is_finishing, unaware_client_joins, storage_catches_up, truncation_begins,
    table_is_pending, term_ends])
def test_an_ordered_pack_stops(event: Event) -> None:
    interrupt_each_step(OrderedPack, event)


class Truncation(Procedure):

    def script(self) -> Steps:
        self.admin.say(packets.Truncate(self.first))
        yield None
        yield from self.ticks()

    def is_decided(self) -> bool:
        return bool(self.tables.newest.cuts)


def later_history_is_packed(truncation: Procedure) -> Steps:
    truncation.client.say(packets.OrderPack(truncation.last, 0))
    yield FOREVER


@pytest.mark.parametrize('event', [later_history_is_packed, cluster_stops, term_ends])
def test_a_truncation_stops(event: Event) -> None:
    interrupt_each_step(Truncation, event)


# -- collections ----------------------------------------------------------------------------------
class Collection(Procedure):
    """The worker reports once and then deletes, unless its admin node was asked to stop it."""

    collects_objects = True

    def __init__(self) -> None:
        super().__init__()
        self.has_deleted = False
        self.admin.say(packets.SetPolicy('keep-history', 0))
        self.answer_all()
        self.prepare()
        while not self.tables.newest.packed:
            self.step()

    def prepare(self) -> None:
        self.admin.say(packets.SetPolicy('collect-every', 86400))

    def job(self) -> packets.Collect | None:
        for packet, _ in reversed(self.admin.heard):
            if type(packet) is packets.StopCollecting:
                break
            if type(packet) is packets.Collect:
                return packet
        return None

    def script(self) -> Steps:
        while True:
            if job := self.job():
                self.admin.say(packets.CollectProgress(job.key, 'reading', 1))
                yield None
            if job and job is self.job():
                self.has_deleted = job.objects == self.collects_objects
                _, request_id = self.admin.last(packets.Collect)
                result = nothing_removed(Outcome.DONE)._replace(tid=self.tables.newest.packed)
                self.admin.say(packets.Collect.Answer(result), request_id)
            self.tick()
            yield None

    def is_decided(self) -> bool:
        return self.has_deleted


class ChunkCollection(Collection):

    collects_objects = False

    def prepare(self) -> None:
        finish(self.client, begin(self.client), self.storages, oids=(0, CHUNKS))
        self.answer_all()
        self.last = self.client.take(packets.Finish.Answer)[0].tid


def collections_are_turned_off(collection: Procedure) -> Steps:
    collection.admin.say(packets.SetPolicy('collect-every', None))
    yield None
    collection.admin.say(packets.SetPolicy('collect-every', 86400))


def garbage_is_kept(collection: Procedure) -> Steps:
    collection.admin.say(packets.SetPackGc(False))
    yield None
    collection.admin.say(packets.SetPackGc(True))


def import_is_announced(collection: Collection) -> Steps:
    if collection.job() is None:        # a running worker is stopped by the first batch
        yield from import_begins(collection)


STOP_ANY_WORKER = [import_is_announced, batch_is_imported, restore_begins, client_packs,
                   other_site_takes_over, term_ends]


@pytest.mark.long
@pytest.mark.parametrize('event', [
    *STOP_ANY_WORKER, collections_are_turned_off, garbage_is_kept, all_history_is_kept])
def test_a_garbage_collection_stops(event: Event) -> None:
    interrupt_each_step(Collection, event)


@pytest.mark.long
@pytest.mark.parametrize('event', STOP_ANY_WORKER)
def test_a_collection_of_chunks_stops(event: Event) -> None:
    interrupt_each_step(ChunkCollection, event)
