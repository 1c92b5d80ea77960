"""A copy becomes out of date while transactions are locked (docs/design/floor.md)."""
from typing import Any

from .filled import cells, complete, put_in_force, with_clients
from .script import TTID, record


def locking(*tids: int, is_first: bool = False) -> Any:
    """Return a storage that has locked these transactions, after a commit at 50."""
    script = with_clients()
    if not is_first:
        script.commit(script.a, script.m, TTID, 50, record(0))
    for tid in tids:
        script.a.voted(TTID + tid, record(4 * tid))
        script.m.lock(TTID + tid, tid)
    return script


def test_each_of_them_extends_the_copy_once_it_is_unlocked() -> None:
    script = locking(60, 70)
    put_in_force(script, cells(1, 2, 'OUOO'))
    for tid in 60, 70:
        script.m.unlock(TTID + tid)
        assert complete(script) == {0: tid, 2: 0, 3: 0}


def test_one_that_was_locked_later_does_not() -> None:
    script = locking()
    put_in_force(script, cells(1, 2, 'OUOO'))
    script.commit(script.a, script.m, TTID + 1, 70, record(1))
    assert complete(script)[0] == 50


def test_a_copy_that_was_sure_of_nothing_is_not_extended() -> None:
    script = locking(60, is_first=True)
    put_in_force(script, cells(1, 2, 'OUOO'))
    script.m.unlock(TTID + 60)
    assert complete(script)[0] == 0


def test_nor_is_one_that_was_found_wrong_meanwhile() -> None:
    script = locking(60)
    for ptid, letters in enumerate(['OUOO', 'CUOO', 'OUOO'], 2):
        put_in_force(script, cells(1, ptid, letters))
    script.m.unlock(TTID + 60)
    assert complete(script)[0] == 0
