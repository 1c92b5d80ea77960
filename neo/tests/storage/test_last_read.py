"""A storage knows when its copies were last readable, and what they had (docs/design/floor.md)."""
from typing import Any

import pytest

from neo.protocol.types import NO_PACK, LastRead, Unfinished
from neo.storage.replication.last_read import LAST_READ

from .filled import cells, put_in_force
from .script import ROWS, TTID, Script, record


def with_floor(ptid: int, letters: str) -> Any:
    return cells(1, ptid, letters)._replace(replicas=2)


def locking(*tids: int) -> Any:
    """Return a storage that has locked these transactions, after a commit at 50."""
    script = Script()
    script.m = script.join()
    script.recover(script.m, cells=with_floor(1, 'UUUU'))
    script.a = script.client('C1')
    script.commit(script.a, script.m, TTID, 50, record(0))
    for tid in tids:
        script.a.voted(TTID + tid, record(4 * tid))
        script.m.lock(TTID + tid, tid)
    return script


def change(script: Any, *tables: str) -> None:
    for letters in tables:
        put_in_force(script, with_floor(script.node.state.in_force.ptid + 1, letters))


def end_of(script: Any, partition: int = 0) -> tuple[int, ...] | None:
    """Return the term, the ptid and the tid that the storage reports for this partition."""
    reported: tuple[LastRead, ...] = script.node.cells.copies().last_read
    return {row: end[:3] for end in reported for row in end.rows}.get(partition)


def test_a_readable_copy_reaches_its_last_locked_transaction() -> None:
    assert end_of(locking(60, 70)) == (1, 1, 70)


def test_an_outdated_copy_keeps_its_end() -> None:
    script = locking(60)
    change(script, 'OUUU', 'OUUU')
    script.m.unlock(TTID + 60)
    script.commit(script.a, script.m, TTID + 1, 70, record(1))
    assert (end_of(script, 0), end_of(script, 1)) == ((1, 1, 60), (1, 3, 70))


def test_nothing_is_known_of_the_time_before_the_first_table() -> None:
    script = Script()
    script.recover(script.join(), cells=with_floor(1, 'OUUU'))
    assert end_of(script) is None


def test_a_new_copy_was_never_readable() -> None:
    script = locking()
    change(script, 'UU.U')
    for _ in range(2):
        change(script, 'UUOU')
        assert end_of(script, 2) == (0, 0, 0)


@pytest.mark.parametrize('tables', [('CUUU',), ('CUUU', 'OUUU'), ('OUUU', 'CUUU')])
def test_the_end_of_a_copy_that_was_found_wrong_is_unknown(tables: tuple[str, ...]) -> None:
    script = locking()
    change(script, *tables)
    assert end_of(script) is None


def test_a_copy_that_a_pack_has_reset_keeps_only_the_key() -> None:
    script = locking()
    change(script, 'OUUU')
    put_in_force(script, with_floor(3, 'OUUU')._replace(last_pack=NO_PACK._replace(tid=60)))
    assert end_of(script) == (1, 1, 0)


def test_a_copy_that_has_caught_up_forgets_its_end() -> None:
    script = locking()
    change(script, 'OUUU')
    script.node.cells.claim([0])
    change(script, 'UUUU')
    assert end_of(script) == (1, 3, 50) and not script.engine.get(LAST_READ)[1]


def test_nothing_is_recorded_without_a_floor() -> None:
    script = locking(60)
    put_in_force(script, cells(1, 2, 'OUUU'))
    script.node.cells.readable_until.resolve((), {})
    assert end_of(script, 1) is None and script.engine.get(LAST_READ) is None


@pytest.mark.parametrize('is_changed, end', [(False, (1, 1, 50)), (True, None)])
def test_it_survives_a_restart_unless_an_older_release_has_changed_the_table(
        is_changed: bool, end: tuple[int, ...] | None) -> None:
    script = locking()
    change(script, 'OUUU')
    saved = script.engine.get(LAST_READ)
    if is_changed:
        change(script, 'OUUU')
    script.engine.put(LAST_READ, saved)
    script.engine.commit()
    script.crash()
    script.recover(script.join(session=2), term=2, cells=with_floor(9, 'OUUU')._replace(term=2))
    assert end_of(script) == end


@pytest.mark.parametrize('kept, tid', [((60, 70), 70), ((60,), 60), ((70,), 50), ((), 50)])
def test_it_ends_before_a_transaction_that_a_recovery_drops(kept: tuple[int, ...],
                                                            tid: int) -> None:
    script = locking(60, 70)
    change(script, 'OUUU')
    script.crash()
    master = script.join(session=2)
    keep = tuple(Unfinished(TTID + tid, tid, tid, ROWS) for tid in kept)
    script.recover(master, term=2, settle=keep, unlock=False,
                   cells=with_floor(3, 'OUUU')._replace(term=2))
    script.engine.commit()
    script.crash()
    assert end_of(script) == (1, 1, tid)


def test_later_transactions_change_nothing() -> None:
    script = locking()
    change(script, 'OUUU')
    for tid in 60, 70:
        script.a.voted(TTID + tid, record(4 * tid + 1))
        script.m.lock(TTID + tid, tid)
    script.crash()
    script.recover(script.join(session=2), term=2, settle=(Unfinished(TTID + 60, 60, 60, ROWS),),
                   cells=with_floor(3, 'OUUU')._replace(term=2))
    assert end_of(script) == (1, 1, 50)
