"""The id of each new timeline says when and why it began."""
from typing import Any

import pytest

from neo.cluster.ids import tid_at, time_of
from neo.cluster.table.timeline_ids import Event, Start, start_of
from neo.protocol import packets
from neo.protocol.types import BackupPoint, Imported, RestorePlan

from .branching import PARIS, Branching
from .conversation import running
from .timed import DAY

PLAN = RestorePlan(BackupPoint('/backup', 1, 5), None, 9, 1000)
DRILL = packets.Drill(False, False)


def start(site: Branching) -> Start:
    found = start_of(site.tables.history)
    assert found is not None
    return found


@pytest.mark.parametrize('clock, correction', [(0.0, 0), (-60.0, 0), (-3600.0, -3600), (3600.0, 0)])
def test_creation_and_truncation_use_the_clock_for_tids(clock: float, correction: int) -> None:
    talk, _ = running(clock=clock)
    created = start_of(talk.node.cluster.history)
    assert created and created.event is Event.CREATION
    assert time_of(created.time) == pytest.approx(talk.now + correction, abs=1)
    later = start_of(talk.node.serving.truncation.new_timeline(Event.TRUNCATION))
    assert later and time_of(later.time) == pytest.approx(talk.now + correction, abs=1)


def test_a_truncation_starts_after_the_tids_that_it_removes() -> None:
    site = Branching()
    ahead = tid_at(site.talk.now + DAY)
    site.write(imposed=(Imported(ahead, (0,)),))
    site.order(packets.Truncate(site.first))
    assert start(site) == (ahead + 1, Event.TRUNCATION)


def test_starts_stay_ordered_across_a_timeline_without_one() -> None:
    site = Branching()
    site.jump(DAY)
    site.order(packets.Truncate(site.first))
    earlier = start(site)
    site.serving.truncation.cut(site.table, 0, b'r' * 16)       # as NEO 2.7 would
    site.talk.act()
    site.settle()
    site.next_term(clock=-DAY)
    site.begin_restore(PLAN, 0)
    assert start(site).time == earlier.time + 1


@pytest.mark.parametrize('keeps, appends, event', [
    (True, False, Event.ROLLBACK), (True, True, Event.RESTORE), (False, False, Event.RESTORE)])
def test_restores(keeps: bool, appends: bool, event: Event) -> None:
    site = Branching()
    site.begin_restore(PLAN, site.first if keeps else 0, appends)
    assert start(site).event is event


@pytest.mark.parametrize('command', [DRILL, packets.Takeover(False)], ids=['drill', 'takeover'])
def test_a_standby_follows_and_is_promoted(command: Any) -> None:
    site = Branching()
    site.follow(keep=site.first)
    assert start(site).event is Event.FOLLOWING
    site.order(command)
    assert start(site).event is Event.PROMOTION


def test_a_second_drill_within_a_minute_is_not_taken_for_the_first() -> None:
    site = Branching()
    site.follow()
    site.order(DRILL)
    follows_us = PARIS._replace(cluster_id=site.talk.node.cluster.id, history=site.tables.history)
    site.upstream_reports(upstream=follows_us)
    assert not site.serving.sites.drills.is_running
    site.follow()
    site.order(DRILL)
    assert site.serving.sites.drills.is_running
