"""When the primary continues without a storage whose database is locked."""
from typing import Any

import pytest

from ...protocol.limits import DATABASE_LOCK_REPORT
from ...protocol.packets import DatabaseLocked, MeasureDelay
from .conversation import report_lock, running


def answer_write_test(storage: Any) -> None:
    probe, request_id = storage.last(MeasureDelay)
    assert probe.syncs
    storage.say(MeasureDelay.Answer(0, 0, 0, 0, False, ()), request_id)


@pytest.mark.parametrize('case', ['other copy', 'same server', 'unlocked meanwhile'])
def test_it_is_left_behind_only_if_another_copy_can_be_written(case: str) -> None:
    talk, (locked, other) = running(2, replicas=1)
    report_lock(locked)
    locked.say(DatabaseLocked())
    assert locked.open
    if case == 'same server':
        talk.now += DATABASE_LOCK_REPORT
    elif case == 'unlocked meanwhile':
        report_lock(locked, False)
    answer_write_test(other)
    assert locked.open == (case != 'other copy')
