"""A client avoids and names a storage that stalls its reads."""
from typing import Any

import pytest

from ...protocol import limits
from ...protocol.types import MAX_ID
from .test_copies import passes
from .test_preference import chosen, replicated
from .test_prefetch import loaded, tells
from .test_prefetch_by_readers import Prefetching
from .test_snapshot_reads import Thread, answer, found, sent


def copies() -> tuple[Any, Any, Any]:
    c = replicated(2)
    c.welcome(10)
    return c, c.meet('S1', local=True), c.meet('S2')


def stall(c: Any, storage: Any, seconds: float, before: int = 11, loads: int = 1) -> None:
    c.client.cache.clear()
    storage.heard.clear()
    for oid in range(loads):
        c.do('load_before', oid, before)
    c.wait(seconds)
    for oid in range(loads):
        storage.loads(5, oid=oid)


def warnings(c: Any) -> list[str]:
    return [line for line in c.logged if ' is slow' in line]


def test_a_stalling_copy_is_avoided_for_longer_each_time() -> None:
    c, near, far = copies()
    for pause in 30, 60, 120, 240, 480, 600:
        stall(c, near, 1.5)
        assert warnings(c)[-1] == ('S1 (store-S1, s1:20000) is slow: it has delayed reads by 1.5 s;'
                                   ' preferring other copies, if there are any, for %d s' % pause)
        passes(c, pause - 1, c.master, near, far)
        assert chosen(c) == ['S2'] * 6
        passes(c, 2, c.master, near, far)
        assert chosen(c) == ['S1'] * 6
    passes(c, int(limits.SLOW_PAUSE_MAX), c.master, near, far)
    stall(c, near, 1.5)
    assert warnings(c)[-1].endswith('for 30 s')


@pytest.mark.parametrize('seconds, between, before, is_slow', [
    (0.3, 0, 11, True), (0.2, 0, 11, False), (0.3, 20, 11, False), (1.5, 0, MAX_ID, False)])
def test_which_waits_add_up(seconds: float, between: int, before: int, is_slow: bool) -> None:
    c, near, far = copies()
    for _ in range(4 if is_slow else 8):
        stall(c, near, seconds, before, loads=5)
        passes(c, between + 1, c.master, near, far)
    assert len(warnings(c)) == is_slow


def test_slow_copies_are_still_read_if_there_is_no_other() -> None:
    c, near, far = copies()
    for storage in near, far, near, far:
        stall(c, storage, 1.5)
    near.breaks()
    assert chosen(c) == ['S2'] * 6 and len(warnings(c)) == 2


def test_the_wait_for_a_prefetch_counts() -> None:
    c, near, _ = copies()
    c.do('prefetch', [1], 11)
    c.load(1)
    c.wait(1.5)
    tells(near, loaded(1))
    assert chosen(c) == ['S2'] * 6
    assert [it.where for it in c.client.slow.drain()] == ['with others, while S1 stalled']


def test_guesses_that_arrive_first_do_not_hide_the_stall_of_a_load() -> None:
    c, near, _ = copies()
    c.client.prefetches.read_ahead(c.client, [2], 11)
    c.do('load_before', 1, 11)
    c.wait(1.5)
    tells(near, loaded(2))
    near.loads(5, oid=1)
    assert chosen(c) == ['S2'] * 6


def test_a_load_behind_steady_answers_is_not_stalled() -> None:
    c, near, _ = copies()
    for oid in range(2, 10):
        c.do('prefetch', [oid], 11)
    c.load(1)
    for oid in range(2, 10):
        c.wait(0.2)
        tells(near, loaded(oid))
    near.loads(5, oid=1)
    assert not warnings(c)


def test_the_transfer_of_large_prefetched_objects_is_not_a_stall() -> None:
    t = Prefetching()
    t.do('prefetch', [1, 2, 3], 11)
    t.answers(answer())
    for oid in 1, 2, 3:
        t.load(oid)
        t.wait(0.5)
        t.answers(answer(found(oid)._replace(data=bytes(limits.MiB))))
    assert not warnings(t)


def test_a_slow_storage_is_named_and_gets_guesses_only_with_a_needed_object() -> None:
    t = Thread(storages=2)
    planned = t.plan(2, expected=(2, 3, 4, 5))
    t.client.links.waited(t.client, t.client.links.reach('S2'), t.client.now - 1)
    t.accept(planned, answer(found(2)), None, seconds=1)
    assert [it.where for it in t.client.slow.drain()] == ['from a reader of S1, while S2 stalled']
    assert sent(t.plan(6, expected=(6, 7, 8))) == [('S1', 6, (8,), 8)]
    assert sent(t.plan(7, expected=(7, 9))) == [('S2', 7, (9,), 9)]
