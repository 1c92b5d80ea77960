"""Copies stay while they may be needed, before whichever step the need arises."""
from typing import Any

import pytest

from neo.protocol import packets
from neo.protocol.types import MAX_TID, CheckedRow

from .conversation import Party, begin, finish
from .interruptions import (FOREVER, Event, Procedure, Steps, cluster_stops, interrupt_each_step,
                            table_is_pending, term_ends)


class Removal(Procedure):

    def script(self) -> Steps:
        return self.ticks()

    def is_decided(self) -> bool:
        return not self.tables.newest.rows_of('S1')


class Tweak(Removal):
    """S4 replicates the partitions of S1."""

    command: packets.Tweak | packets.Retire = packets.Tweak(('S1',), False)

    def __init__(self) -> None:
        super().__init__()
        self.storages.append(self.connect_storage('disk4'))
        self.answer_all()
        self.admin.say(packets.AddStorages(()))
        self.answer_all()
        self.admin.say(self.command)


class Drop(Tweak):

    command = packets.Retire(('S1',), False)


class FewerReplicas(Removal):
    """No copy is made, so the remaining ones are compared."""

    def __init__(self) -> None:
        super().__init__()
        self.admin.say(packets.SetReplicas(1))
        self.answer_all()
        self.admin.say(Tweak.command)


class Replacement(Removal):
    """S1 is lost, and an empty disk of the same name has just taken its place as S4."""

    def __init__(self) -> None:
        super().__init__()
        self.admin.say(packets.SetPolicy('rebuild-after', 1))
        self.storages[0].leave()
        self.storages.append(self.connect_storage('disk1'))
        self.answer_all()
        while not self.tables.newest.rebuild.replacements:
            self.step()


class RebuiltCopies(Removal):
    """The copies of S1 were rebuilt on S4, and S1 has just returned."""

    def __init__(self) -> None:
        super().__init__()
        self.storages.append(self.connect_storage('disk4'))
        self.answer_all()
        self.admin.say(packets.AddStorages(()))
        self.admin.say(packets.SetPolicy('rebuild-after', 1))
        self.storages[0].leave()
        while self.tables.in_force.letters('S4') != 'UU':
            self.step()
        self.answer_all()
        self.reconnect(0)

    def connect_storage(self, name: str, **claims: Any) -> Party:
        """Give each storage a machine of its own."""
        address = '10.0.0.' + name.removeprefix('disk'), 20000 + len(self.talk.parties)
        return self.talk.storage(name=name, address=address, **claims)

    def is_decided(self) -> bool:
        return not self.tables.newest.rows_of('S4')


class Release(RebuiltCopies):
    """The first half of that removal: the copies on S4 become FEEDING until all are compared."""

    def is_decided(self) -> bool:
        return not set(self.tables.newest.letters('S4')) <= {'U', 'O'}


def lose(removal: Removal, index: int) -> Steps:
    removal.storages[index].leave()
    yield None
    removal.reconnect(index)


def remaining_copy_is_lost(removal: Removal) -> Steps:
    return lose(removal, 1)


def new_copy_is_lost(removal: Removal) -> Steps:
    return lose(removal, 3)


def remaining_copy_restarts(removal: Removal) -> Steps:
    removal.storages[1].leave()
    return removal.withhold(packets.Fill, removal.reconnect(1))


def remaining_copy_is_corrupt(removal: Removal) -> Steps:
    removal.storages[1].say(packets.ConditionChanged('corrupt records', (0, 1), ()))
    yield None
    removal.storages[1].say(packets.ConditionChanged('', (), ()))


def new_copy_misses_a_commit(removal: Removal) -> Steps:
    *others, new = removal.storages
    if new.id not in removal.tables.in_force.out_of_date:
        return                          # such a commit is refused by now
    finish(removal.client, begin(removal.client), others, oids=(0, 1))
    if new.hears(packets.Fill):         # an earlier request, which ends before that commit
        fill, _ = new.take(packets.Fill)
        new.say(packets.Filled(fill.rows, fill.upto))
    yield from removal.withhold(packets.Fill, new)


def transaction_stays_open(removal: Removal) -> Steps:
    table = removal.tables.in_force
    client, = removal.talk.node.members.clients.values()
    if table.out_of_date or client.data.taken < table.key:      # later, it writes to the new cells
        yield from removal.withhold(packets.TableChanged, removal.client)


def more_replicas_are_wanted(removal: Removal) -> Steps:
    removal.admin.say(packets.SetReplicas(removal.tables.newest.replicas + 1))
    yield FOREVER


def departing_copy_becomes_the_reference(removal: Removal) -> Steps:
    removal.admin.say(packets.Check((CheckedRow(None, 'S1'),), 0, MAX_TID))
    if not removal.admin.hears(packets.Error):
        departing = removal.storages[0]
        removal.withheld = {(departing, packets.Digest), (departing, packets.DigestRows)}
        yield None
        removal.withheld.clear()


def remaining_copy_is_drained(removal: Removal) -> Steps:
    removal.admin.say(packets.Retire(('S2',), False, True))
    if not removal.admin.hears(packets.Error):
        yield FOREVER


def drop_is_cancelled(removal: Removal) -> Steps:
    removal.admin.say(packets.Retire(('S1',), True))
    yield None
    removal.admin.say(Drop.command)


def old_disk_returns(removal: Removal) -> Steps:
    removal.reconnect(0)
    yield FOREVER


def maintain(removal: Removal, storage: str) -> Steps:
    removal.admin.say(packets.SetMaintenance(storage, 6))
    yield None


def old_disk_is_in_maintenance(removal: Removal) -> Steps:
    return maintain(removal, 'S1')


def new_disk_is_in_maintenance(removal: Removal) -> Steps:
    return maintain(removal, 'S4')


def rebuilds_are_turned_off(removal: Removal) -> Steps:
    removal.admin.say(packets.SetPolicy('rebuild-after', None))
    yield FOREVER


STOP_ANY_REMOVAL = [remaining_copy_is_lost, remaining_copy_restarts, remaining_copy_is_corrupt,
                    table_is_pending, term_ends]
STOP_ANY_MOVE = [*STOP_ANY_REMOVAL, new_copy_is_lost, new_copy_misses_a_commit,
                 transaction_stays_open, departing_copy_becomes_the_reference]


@pytest.mark.long
@pytest.mark.parametrize('event', [*STOP_ANY_MOVE, more_replicas_are_wanted])
def test_a_tweak_stops(event: Event) -> None:
    interrupt_each_step(Tweak, event)


@pytest.mark.long
@pytest.mark.parametrize('event', [*STOP_ANY_MOVE, drop_is_cancelled])
def test_a_drop_stops(event: Event) -> None:
    interrupt_each_step(Drop, event)


@pytest.mark.long
@pytest.mark.parametrize('event', [
    *STOP_ANY_REMOVAL, more_replicas_are_wanted, departing_copy_becomes_the_reference])
def test_the_removal_of_surplus_copies_stops(event: Event) -> None:
    interrupt_each_step(FewerReplicas, event)


@pytest.mark.long
@pytest.mark.parametrize('event', [
    *STOP_ANY_REMOVAL, new_copy_is_lost, new_copy_misses_a_commit, old_disk_returns,
    old_disk_is_in_maintenance, new_disk_is_in_maintenance, rebuilds_are_turned_off, cluster_stops])
def test_a_replaced_disk_does_not_retire(event: Event) -> None:
    interrupt_each_step(Replacement, event)


@pytest.mark.long
@pytest.mark.parametrize('event', [remaining_copy_is_lost, remaining_copy_is_corrupt])
def test_the_removal_of_rebuilt_copies_stops(event: Event) -> None:
    interrupt_each_step(RebuiltCopies, event)


@pytest.mark.long
@pytest.mark.parametrize('storage', ['S1', 'S2', 'S4'])
def test_rebuilt_copies_are_not_released_during_a_maintenance(storage: str) -> None:
    interrupt_each_step(Release, lambda removal: maintain(removal, storage))


@pytest.mark.long
@pytest.mark.parametrize('event', [
    remaining_copy_is_lost, remaining_copy_is_drained, new_copy_is_lost, more_replicas_are_wanted,
    rebuilds_are_turned_off])
def test_rebuilt_copies_are_not_released(event: Event) -> None:
    interrupt_each_step(Release, event)
