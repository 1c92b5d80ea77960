"""The safety rules of a bypass, one at a time (docs/design/slow-machines.md)."""
from collections.abc import Callable

import pytest

from neo.master.serving.reachability.delay_probes import DelayProbes
from neo.master.serving.reachability.delays import Delays, Excuses
from neo.master.serving.reachability.exclusions import Exclusions
from neo.master.serving.reachability.slow_storages import IN_DOUBT, UNHEALTHY_COPIES, SlowStorages
from neo.protocol.limits import REACHABLE_FOR
from neo.protocol.packets import ConditionChanged, FoundBroken, MeasureDelay
from neo.protocol.types import MAX_TID, DiskShortage, Dispute

from .conversation import Desk, write_all

SLOW = ['S1']


def mirrored(storages: int = 3) -> Desk:
    """Return a cluster in which each storage has everything."""
    return Desk(storages, replicas=storages - 1, partitions=1)


def rules_of(desk: Desk) -> SlowStorages:
    node = desk.talk.node
    return SlowStorages(node, node.members, node.tables, node.storages, node.notes, node.delays,
                        node.serving.planned_stops)


def exclusions_of(desk: Desk) -> Exclusions:
    node = desk.talk.node
    return Exclusions(node, node.members, node.storages, node.notes)


def stall(delays: Delays, now: float, times: int) -> None:
    """Record a prompt past, and then so many long waits."""
    for _ in range(3):
        delays.answered(now, .001, Excuses())
        delays.committed(now, .001)
    for _ in range(times):
        delays.answered(now, 2, Excuses())


def lacks_records(desk: Desk) -> None:
    desk.storages[1].say(ConditionChanged('records are broken', broken=(0,)))


def lacks_files(desk: Desk) -> None:
    desk.storages[1].say(ConditionChanged('files are missing', lacks_files=True))


def is_full(desk: Desk) -> None:
    desk.storages[1].say(ConditionChanged('no space', disk=DiskShortage(True, 'no space')))


def found_corrupt(desk: Desk) -> None:
    desk.talk.client().say(FoundBroken(storage='S2', oid=0, tid=1))


def is_disputed(desk: Desk) -> None:
    tables = desk.talk.node.tables
    tables.write(tables.newest.with_disputes([Dispute(0, None, 0, MAX_TID)]))


def is_away(desk: Desk) -> None:
    desk.storages[1].leave()
    write_all(desk.storages[0], desk.storages[2])


def is_slow_too(desk: Desk) -> None:
    stall(desk.talk.node.delays.of('S2'), desk.talk.now, 3)


@pytest.mark.parametrize('trouble', [lacks_records, lacks_files, is_full, found_corrupt,
                                     is_disputed, is_away, is_slow_too])
def test_every_other_copy_must_be_healthy(trouble: Callable[[Desk], None]) -> None:
    desk = mirrored()
    assert not rules_of(desk).why_not_continue(SLOW)
    trouble(desk)
    assert rules_of(desk).why_not_continue(SLOW) == UNHEALTHY_COPIES


@pytest.mark.parametrize('other', ['M1', 'S2'])
def test_no_bypass_begins_while_another_node_is_becoming_slow(other: str) -> None:
    desk = mirrored()
    probes, now = desk.talk.node.delays, desk.talk.now
    stall(probes.of('S1'), now, 3)
    assert not rules_of(desk).why_not_begin(SLOW, {})
    stall(probes.of(other), now, 2)
    assert not probes.of(other).is_slow(now)
    assert rules_of(desk).why_not_begin(SLOW, {}) == IN_DOUBT


def test_time_away_is_no_probation() -> None:
    desk = mirrored()
    exclusions = exclusions_of(desk)
    exclusions.hold('S2', is_bypass=True)
    is_away(desk)
    desk.talk.wait(2 * REACHABLE_FOR)
    exclusions.release_recovered(lambda peer, exclusion: False, lambda peer, exclusion: True)
    assert exclusions.bypassed() == ['S2']


@pytest.mark.parametrize('readers, bypassed', [(['S2'], SLOW), (['S1', 'S2'], [])])
def test_an_old_note_does_not_hide_a_readable_storage(readers: list[str],
                                                      bypassed: list[str]) -> None:
    desk = mirrored()
    former, present = exclusions_of(desk), exclusions_of(desk)
    former.hold('S1', is_bypass=True)
    former.save()
    present.inherit(readers)
    assert present.bypassed() == bypassed


@pytest.mark.parametrize('is_bypassed', [False, True])
@pytest.mark.parametrize('worked, is_busy', [(1_000_000, False), (0, True)])
def test_catching_up_does_not_excuse_a_bypassed_storage(worked: int, is_busy: bool,
                                                        is_bypassed: bool) -> None:
    desk = mirrored(1)
    talk, (storage,) = desk.talk, desk.storages
    probes = DelayProbes(talk.node, talk.node.members, lambda: True)
    probes.bypassed = SLOW if is_bypassed else ()
    probes.begin()
    talk.act()
    talk.wait(0)
    storage.reply(MeasureDelay, 0, 0, 0, 0, False, ())
    talk.wait(1.2)
    storage.reply(MeasureDelay, 0, worked, 0, 0, is_busy, ())
    assert (probes.of('S1').charge(talk.now) > 0) == is_bypassed
