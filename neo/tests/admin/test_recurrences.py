"""A problem that keeps returning is one problem, and the restarts of a deploy are none."""
from typing import Any

import pytest

from neo.admin.alert_text import DOWN, RECURRING
from neo.admin.alert_timing import OVER
from neo.admin.recurrences import GAP, LOST_PRIMARY, SERVES
from neo.protocol.types import ClusterState, Maintenance

from ..cluster.test_health import described
from .alert_clock import STEP, Clock

OUTAGE: dict[str, Any] = {'state': ClusterState.RECOVERING, 'reason': 'waiting'}


def repeated(clock: Clock, times: int, seconds: float, pause: float, **options: Any) -> list[str]:
    """Return the subjects of the alerts while a problem comes and goes."""
    subjects = []
    for _ in range(times):
        subjects += clock.told(seconds, **options) + clock.told(pause)
    return subjects


def test_a_storage_that_is_down_for_60_of_100_seconds() -> None:
    clock = Clock()
    assert not repeated(clock, 2, 20, 20, down='S2')
    assert clock.told(20, down='S2') == ['WARNING: repeatedly: S2 on machine 2 is down']
    assert not clock.told(20) + repeated(clock, 10, 20, 20, down='S2')
    assert clock.told(OVER) == ['OK: S2 on machine 2 is up again']


@pytest.mark.parametrize('options, subject', [
    ({'wrong': {'S1': 'it hurts'}}, 'WARNING: repeatedly: S1 on machine 1: it hurts'),
    (OUTAGE, 'CRITICAL: repeatedly: not serving')])
def test_a_brief_problem_is_reported_the_fourth_time(options: dict[str, Any], subject: str) -> None:
    clock = Clock()
    assert not repeated(clock, 3, 10, 10, **options)
    assert repeated(clock, 1, 10, 10, **options) == [subject]


def test_a_node_that_is_up_at_each_check() -> None:
    clock = Clock()
    assert not repeated(clock, 3, STEP, STEP, begun=[('S2', DOWN)])
    clock.now += STEP
    alert = clock.check(begun=[('S2', DOWN)])
    assert alert is not None and alert.text.splitlines()[:6] == [
        '[NEO test] WARNING: repeatedly: S2 on machine 2 is down', '',
        'New: S2 on machine 2 is down (4 times in a row)', '',
        'Now: storages running: 3', RECURRING]


def test_a_sole_master_that_keeps_crashing() -> None:
    assert repeated(Clock(), 6, STEP, STEP, begun=[('M1', LOST_PRIMARY), SERVES]) == [
        'CRITICAL: repeatedly: not serving']


def test_rare_restarts_are_not_added_up() -> None:
    assert not repeated(Clock(), 5, 20, GAP + STEP, down='S2')


def test_a_node_in_maintenance_may_restart_often() -> None:
    table = described().table._replace(maintenance=(Maintenance('S2', 1, 3600),))
    assert not Clock().told(60, begun=[('S2', DOWN)], table=table)


def test_the_side_effects_of_a_deploy_and_its_rollback_are_not_added_up() -> None:
    clock = Clock()
    for id in ['M1', 'M2', 'M3', 'S1', 'S2', 'S3'] * 2:
        kind = LOST_PRIMARY if id.startswith('M') else DOWN
        assert not clock.told(STEP, begun=[(id, kind), SERVES], **OUTAGE)
        assert not clock.told(10, down=id, wrong={'C7': 'it waits'})
        assert not clock.told(STEP)
