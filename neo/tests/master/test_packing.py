"""An order to pack, from the client to the storages and back, and what waits for it."""
import pytest

from neo.master.past_cells import BEFORE_ALL
from neo.protocol.limits import FILL_STUCK
from neo.protocol.packets import (AdoptFacts, Error, FillProgress, OrderPack, PackAdvanced,
                                  PackProgress, SetPackGc, TableTaken, Truncate)
from neo.protocol.types import MAX_ID, NO_PACK, ErrorCode, Pack

from .checked import GOOD, Checked
from .conversation import back, begin, finish, lock, never_voted, write_all


class Packed(Checked):

    def order(self, tid=None, collected=None, client=None):
        return (client or self.client).say(OrderPack(tid or self.told, collected or self.told))

    def written(self):
        """`packed` and `last_pack` of the table that is written now."""
        table = write_all(*self.storages)[0].table
        return table.packed, table.last_pack

    def take(self, client=None):
        client = client or self.client
        client.say(TableTaken(self.talk.node.tables.in_force.key))

    def tell(self, pack, *done, removed=5):
        for storage, thousandths in zip(self.storages, done):
            storage.say(PackProgress(pack, thousandths, removed))


def test_the_time_left_is_that_of_the_slowest_storage_since_it_started_over():
    desk = Packed()
    desk.order()
    desk.written()
    desk.take()
    _, pack = desk.written()
    for done in (100, 600), (500, 0), (900, 200):
        desk.talk.now += 1
        desk.tell(pack, *done)
    while desk.client.hears(PackAdvanced):
        last, _ = desk.client.take(PackAdvanced)
    assert last.seconds == 4


def test_it_begins_when_all_clients_know_and_ends_when_all_storages_have_done_it():
    desk = Packed()
    other, told = desk.talk.client(), desk.told
    desk.order()
    assert desk.written() == (told, NO_PACK)
    desk.take()
    finish(other, begin(other), desk.storages, oids=(0, 1))
    desk.take(other)                    # what it was about to finish is not told yet
    assert desk.talk.node.tables.newest.last_pack == NO_PACK
    for storage in desk.storages:
        lock(storage)
    last = desk.talk.node.serving.transactions.last_told
    assert last > told and desk.written() == (told, (told, last, told))
    desk.tell(Pack(told, last, told), 1000, 500)
    assert desk.client.take(PackAdvanced)[0] == PackAdvanced(500, 5)
    assert not desk.client.hears(OrderPack.Answer)
    desk.tell(Pack(1, last, last), 1000, 1000)          # of another one
    desk.tell(Pack(told, last, told), 700, 1000)        # the first has filled something since
    assert desk.client.take(OrderPack.Answer)[0].removed == 10
    desk.order()                                        # it is done
    assert desk.client.take(OrderPack.Answer)[0].removed == 10
    assert sum('has finished: 10 revisions' in line for line in desk.talk.logged) == 1


def test_it_does_not_wait_for_what_was_dropped():
    desk = Packed()
    told = desk.told
    desk.order()
    desk.written()
    finish(desk.client, begin(desk.client), desk.storages, oids=(0, 1))
    desk.take()
    assert desk.talk.node.tables.newest.last_pack == NO_PACK
    for storage in desk.storages:
        never_voted(storage)
    assert desk.written() == (told, (told, told, told))


def test_it_is_not_over_before_it_has_begun():
    desk = Packed()
    desk.order()
    desk.written()
    for _ in range(2):                  # the table that says what goes is on its way, not in force
        desk.take()
    assert not desk.client.hears(OrderPack.Answer)


@pytest.fixture
def desk():
    """A pack is running."""
    desk = Packed()
    desk.order()
    desk.written()
    desk.take()
    desk.pack = desk.written()[1]
    return desk


def test_it_does_not_end_with_the_last_storage(desk):
    for storage in desk.storages:
        storage.leave()
    assert not any('has finished' in line for line in desk.talk.logged)


def test_another_one_is_refused(desk):
    other = desk.talk.client()
    desk.order(client=other)                            # the same
    assert not other.hears(Error)
    finish(other, begin(other), desk.storages, oids=(0, 1))
    for storage in desk.storages:
        lock(storage)
    last = desk.talk.node.serving.transactions.last_told
    for tid, collected, text in ((last, last, 'is running'), (last + 1, last, 'the last'),
                                 (desk.told, last + 1, 'was reverted')):
        desk.order(tid, collected, other)
        error, _ = other.take(Error)
        assert error.error == ErrorCode.REFUSED and text in error.message


def test_what_was_collected_since_goes_next(desk):
    """It was ordered again from another primary, which had begun without knowing of that."""
    finish(desk.client, begin(desk.client), desk.storages, oids=(0, 1))
    for storage in desk.storages:
        lock(storage)
    last = desk.talk.node.serving.transactions.last_told
    desk.order(collected=last)
    desk.order(client=desk.talk.client())               # somebody else has looked at less
    desk.tell(Pack.of(desk.pack), 1000, 1000)
    assert not desk.client.hears(OrderPack.Answer)
    next = Pack(desk.told, last, last)
    assert desk.written() == (desk.told, next)
    desk.tell(next, 1000, 1000)
    assert desk.client.take(OrderPack.Answer)


def test_whatever_storages_say_of_it_can_be_told(desk):
    desk.tell(Pack.of(desk.pack), 1000, 1000, removed=MAX_ID)
    assert desk.client.take(OrderPack.Answer)[0].removed == MAX_ID


def test_copies_are_compared_above_until_it_is_done(desk):
    finish(desk.client, begin(desk.client), desk.storages, oids=(0, 1))
    for storage in desk.storages:
        lock(storage)
    desk.check((0, None), first=desk.pack[1] + 1)
    assert desk.answer(GOOD, GOOD).start == (desk.pack[1] + 1, None)
    desk.answer(GOOD, GOOD)
    desk.tell(Pack.of(desk.pack), 1000, 1000)
    desk.check((0, None))
    assert desk.answer(GOOD, GOOD).start == (0, None)


def test_it_waits_for_rows_that_are_being_copied_as_long_as_that_gets_further():
    desk = Packed()
    desk.storages[1].leave()
    write_all(desk.storages[0])
    desk.storages[1] = back(desk.talk, desk.storages[1])
    write_all(*desk.storages)
    desk.order()
    assert desk.written()[0] == desk.told
    desk.take()
    newest = desk.talk.node.tables
    assert newest.newest.last_pack == NO_PACK
    for _ in range(3):
        desk.talk.now += FILL_STUCK - 1
        desk.storages[1].say(FillProgress(1, 1000, 10))
        desk.talk.fire('pack')
    assert newest.newest.last_pack == NO_PACK
    desk.talk.now += FILL_STUCK
    desk.talk.fire('pack')
    assert newest.newest.last_pack == (desk.told, desk.told, desk.told)


def test_how_long_it_still_takes():
    desk = Packed()
    desk.order()
    desk.written()
    desk.take()
    _, pack = desk.written()
    desk.tell(pack, 200, 200)           # maybe under a former primary
    desk.talk.now += 2
    desk.tell(pack, 300, 1000)
    one, other = desk.talk.node.serving.packing.progress()
    assert (one.seconds, other.seconds) == (14, None)


def test_the_next_primary_begins_a_pack_that_was_ordered():
    desk = Packed()
    desk.order()
    desk.written()
    assert not desk.talk.node.serving.packing.is_over()
    desk.change_primary()
    desk.take(desk.talk.client())
    write_all(*desk.storages)
    assert desk.table.last_pack.tid == desk.told


def test_later_commits_do_not_delay_the_pack():
    desk = Packed()
    desk.order()
    desk.written()
    finish(desk.client, begin(desk.client), desk.storages, oids=(0, 1))
    desk.take()
    finish(desk.client, begin(desk.client), desk.storages, oids=(0, 1))
    for storage in desk.storages:
        lock(storage)
    assert desk.talk.node.tables.newest.last_pack != NO_PACK


def test_a_running_pack_waits_for_no_client_and_is_not_replaced(desk):
    packing = desk.talk.node.serving.packing
    assert packing.waits_for() == BEFORE_ALL
    finish(desk.client, begin(desk.client), desk.storages, oids=(0, 1))
    for storage in desk.storages:
        lock(storage)
    desk.order(collected=desk.talk.node.serving.transactions.last_told)
    assert desk.talk.node.tables.newest.last_pack == desk.pack


def test_the_progress_of_the_last_pack_does_not_count_for_the_next(desk):
    desk.tell(Pack.of(desk.pack), 1000, 1000)
    finish(desk.client, begin(desk.client), desk.storages, oids=(0, 1))
    for storage in desk.storages:
        lock(storage)
    last = desk.talk.node.serving.transactions.last_told
    desk.order(last, last)
    desk.written()
    desk.take()
    pack = Pack.of(desk.written()[1])
    packing = desk.talk.node.serving.packing
    assert not packing.is_over()
    desk.talk.now += 100
    desk.tell(pack, 200)
    desk.talk.now += 2
    desk.tell(pack, 300)
    assert packing.progress()[0].seconds == 14


def test_a_pack_ends_without_its_client_and_without_storages_that_have_no_cells(desk):
    desk.newcomer()
    desk.client.leave()
    desk.client.open = True             # to see what is sent to the closed connection
    desk.tell(Pack.of(desk.pack), 1000, 1000)
    assert desk.talk.node.serving.packing.is_over() and not desk.client.hears(OrderPack.Answer)


def test_progress_is_ignored_when_no_pack_runs():
    desk = Packed(1)
    desk.tell(NO_PACK, 1000)
    spare = desk.newcomer()
    desk.storages[0].leave()
    spare.say(PackProgress(NO_PACK, 1000, 0))
    assert desk.talk.node.serving is None and desk.talk.exit is None


def test_a_pack_and_a_truncation_exclude_each_other(desk):
    assert desk.refusal(Truncate(0)).startswith('a pack is running')
    other = Packed()
    other.admin.say(Truncate(0))
    other.order()
    assert other.client.take(Error)[0].message == 'the cluster is being truncated'


def test_old_revisions_are_packed_without_garbage_collection():
    desk = Packed()
    desk.admin.say(SetPackGc(False))
    desk.written()
    desk.order()
    assert desk.written()[0] == desk.told


@pytest.mark.parametrize('has_packed, collects', [(False, True), (False, False), (True, False)])
def test_an_adopted_pack_runs_only_where_replicas_could_differ(has_packed, collects):
    desk = Packed()
    told = desk.told
    if has_packed:
        desk.client.say(OrderPack(told - 1, 0))
        desk.written()
        desk.take()
        desk.tell(desk.written()[1], 1000, 1000)
    desk.client.say(AdoptFacts(told, told * collects, 0))
    desk.written()
    desk.take()
    write_all(*desk.storages)
    assert desk.table.packed == told
    assert desk.table.last_pack == Pack(told * has_packed, told, told * collects)
