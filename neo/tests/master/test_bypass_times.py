"""The time for which a storage was set aside: how it adds up, is passed on, and ends."""
from collections.abc import Collection

import pytest

from neo.cluster.notes.declared import BYPASS_TIMES, BypassTime
from neo.cluster.table.policies import LONGEST
from neo.master.serving.reachability.bypass_times import (HEALTHY_DAY, WHILE_ASIDE,
                                                          WHILE_HEALTHY, BypassTimes)
from neo.protocol.types import MAX_ID

from .conversation import Desk, write_all
from .machines import Machines

S1 = ['S1']


class Counting(Desk):
    """S1 has just been bypassed.  Time passes only in `advance`."""

    def __init__(self) -> None:
        super().__init__(2, replicas=1, partitions=1)
        self.node = self.talk.node
        self.talk.pace = 0
        self.talk.now = self.node.now = 1e9 + 1
        self.fail_over()
        self.advance(0, bypassed=S1)

    def fail_over(self) -> None:
        """Continue with what the next primary would read from the note."""
        self.times = BypassTimes(self.node, self.node.tables, self.node.storages, self.node.notes)

    def advance(self, seconds: float, bypassed: Collection[str] = (),
                slow: Collection[str] = ()) -> None:
        self.talk.now = self.node.now = self.node.now + seconds
        self.times.advance(bypassed, slow)

    def propose_outdated(self) -> None:
        self.node.tables.write(self.table.outdated([(0, 'S1')]))

    def propose_up_to_date(self) -> None:
        self.node.tables.write(self.table.filled([(0, 'S1')]))

    def commit_table(self) -> None:
        self.talk.act()
        write_all(*self.storages)


def test_bypasses_add_up_without_the_time_in_between() -> None:
    site = Counting()
    site.advance(10)
    site.advance(1000, bypassed=S1)
    site.advance(20)
    assert site.times.total('S1') == 30
    assert site.times.total('S2') == 0


def test_a_storage_is_set_aside_until_a_committed_table_makes_it_readable() -> None:
    site = Counting()
    site.propose_outdated()
    site.advance(1)
    site.commit_table()
    site.advance(1)
    site.propose_up_to_date()
    site.advance(1)
    assert site.times.set_aside() == S1
    site.commit_table()
    site.advance(1)
    assert not site.times.set_aside() and site.times.total('S1') == 4


def test_another_absence_counts_neither_as_set_aside_nor_as_healthy() -> None:
    site = Counting()
    site.advance(10)
    site.propose_outdated()
    site.advance(HEALTHY_DAY)
    assert not site.times.set_aside() and site.times.total('S1') == 10


def test_the_sum_ends_after_a_healthy_day() -> None:
    site = Counting()
    site.advance(0)
    site.advance(HEALTHY_DAY - 1)
    assert list(site.times.may_relapse()) == S1
    site.advance(1)
    assert not site.times.may_relapse()
    site.fail_over()
    assert not site.times.may_relapse()


@pytest.mark.parametrize('bypassed, slow', [(S1, []), ([], S1)])
def test_a_relapse_restarts_the_healthy_day(bypassed: list[str], slow: list[str]) -> None:
    site = Counting()
    site.advance(0)
    site.advance(HEALTHY_DAY - 1)
    site.advance(0, bypassed, slow)
    site.advance(0)
    site.advance(HEALTHY_DAY - 1)
    assert list(site.times.may_relapse()) == S1


def test_a_storage_that_has_left_the_cluster_is_forgotten() -> None:
    site = Counting()
    site.advance(1, bypassed=['S1', 'S9'])
    assert site.times.set_aside() == S1


def test_the_start_and_the_end_of_a_bypass_are_noted_at_once() -> None:
    site = Counting()
    site.fail_over()
    assert site.times.set_aside() == S1
    site.advance(1)
    site.fail_over()
    assert not site.times.set_aside() and site.times.total('S1') == 1


@pytest.mark.parametrize('seconds, inherited', [(WHILE_ASIDE - 1, 0), (WHILE_ASIDE, WHILE_ASIDE)])
def test_a_failover_loses_only_a_few_seconds_of_the_sum(seconds: float, inherited: float) -> None:
    site = Counting()
    site.advance(seconds, bypassed=S1)
    site.fail_over()
    assert site.times.total('S1') == inherited


@pytest.mark.parametrize('seconds, is_noted', [(WHILE_HEALTHY - 1, False), (WHILE_HEALTHY, True)])
def test_a_failover_loses_only_minutes_of_the_healthy_day(seconds: float, is_noted: bool) -> None:
    site = Counting()
    site.advance(0)
    site.advance(seconds)
    site.fail_over()
    site.advance(HEALTHY_DAY - seconds)
    assert list(site.times.may_relapse()) == ([] if is_noted else S1)


def test_an_absurd_sum_in_the_note_is_limited() -> None:
    site = Counting()
    site.node.notes.put(BYPASS_TIMES, BypassTime('S1', MAX_ID, 0, True))
    site.fail_over()
    assert site.times.total('S1') == LONGEST


def test_the_next_term_continues_the_bypass_and_its_sum() -> None:
    site = Machines()
    site.bypass_s1()
    site.run(WHILE_ASIDE)
    site.next_term()
    site.run(1)
    assert site.bypassed == {'S1'}
    assert site.serving.bypass_times.total('S1') > WHILE_ASIDE
