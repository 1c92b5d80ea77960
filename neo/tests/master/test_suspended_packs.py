"""The warning about packs that nobody has resumed after a restore."""
import pytest

from neo.cluster.notes.declared import STAGING, SUSPENDED_PACKS, Refresh, Suspension
from neo.cluster.table.policies import COLLECT_EVERY, KEEP_HISTORY
from neo.protocol import packets

from .branching import Branching
from .timed import DAY


def restored(policy: str = KEEP_HISTORY) -> Branching:
    site = Branching()
    site.order(packets.SetPolicy(policy, 7 * DAY))
    site.mark_restore(True)
    site.mark_restore(False)
    return site


def warning(site: Branching) -> str:
    statuses = site.order(packets.DescribeIds()).policies
    return ''.join(status.problem for status in statuses if status.name == KEEP_HISTORY)


@pytest.mark.parametrize('command', [packets.ResumePolicies(False, None),
                                     packets.SetPolicy(KEEP_HISTORY, None)])
def test_it_begins_after_a_day_and_ends_with_the_suspension(command: object) -> None:
    site = restored()
    site.jump(DAY - 1)
    assert not warning(site)
    site.order(packets.SetPolicy('check-every', None))      # another table
    site.jump(1)
    assert 'run `neoctl resume`' in warning(site)
    site.order(command)
    assert not warning(site)


def test_the_day_begins_when_the_last_restore_has_finished() -> None:
    site = restored()
    site.jump(DAY)
    site.mark_restore(True)
    site.jump(DAY)
    assert not warning(site)
    site.mark_restore(False)
    assert not warning(site)
    site.jump(DAY)
    assert warning(site)


def test_no_warning_without_automatic_packs() -> None:
    site = restored(COLLECT_EVERY)
    assert site.table.policies.suspended
    site.jump(DAY)
    assert not warning(site)


def test_no_warning_on_a_standby_or_in_its_drill() -> None:
    site = restored()
    site.follow(keep=site.last)
    site.jump(DAY)
    assert KEEP_HISTORY in site.table.policies.suspended and not warning(site)
    site.order(packets.Drill(False, False))
    site.jump(DAY)
    assert not site.table.read_only and not warning(site)


def test_no_warning_on_a_staging_copy() -> None:
    site = restored()
    site.talk.node.notes.put(STAGING, Refresh(site.tables.history.hex(), '/backup', 0))
    site.serving.table_changed()
    site.jump(DAY)
    assert not warning(site)


def test_no_warning_during_a_migration() -> None:
    site = restored()
    site.talk.node.imports.begin_migration()
    site.talk.node.imports.last.put(site.last)
    site.jump(DAY)
    assert not warning(site)


@pytest.mark.parametrize('is_same_timeline, age', [(False, DAY), (True, -365 * DAY)])
def test_a_note_that_cannot_be_of_this_suspension_is_replaced(is_same_timeline: bool,
                                                              age: int) -> None:
    site = restored()
    timeline = site.tables.history.hex() if is_same_timeline else '00' * 16
    site.talk.node.notes.put(SUSPENDED_PACKS, Suspension(timeline, int(site.talk.now) - age))
    site.serving.table_changed()
    assert not warning(site)
    site.jump(DAY)
    assert warning(site)
