"""A client that begins with the cache that a former process has saved."""
from typing import Any

from hypothesis import given, settings
from hypothesis import strategies as st

from ...client.cache.cache import Cache
from ...protocol import limits
from ...protocol.packets import Invalidate, ListTransactions
from ...protocol.types import ErrorCode
from .conversation import Conversation


def saved(c: Conversation) -> tuple[Any, list[Any]]:
    """As CacheFile does it."""
    as_of, entries = c.client.cache_to_save()
    revisions = [c.client.cache.saved(entry, as_of.heard) for entry in entries]
    return as_of, [revision for revision in revisions if revision is not None]


def former(last_tid: int = 10) -> tuple[Any, list[Any]]:
    """1 to 3 were cached as of 10."""
    c = Conversation()
    storage, = c.up(last_tid=last_tid)
    for oid in 1, 2, 3:
        c.load(oid)
        while storage.heard:
            storage.loads(5)
    return saved(c)


def started(last_tid: int = 20, **options: Any) -> tuple[Conversation, Any]:
    c = Conversation()
    storage, = c.up(last_tid=last_tid, **options)
    return c, storage


def add(c: Conversation, operation: Any, revisions: list[Any]) -> Any:
    assert operation.done and operation.error is None, operation
    return c.client.add_saved(operation.result, revisions)


def cached(c: Conversation) -> list[int]:
    """What is read without asking anybody."""
    before = c.client.heard + 1
    return [oid for oid in range(10) if c.client.cache.holds(oid, before, c.client.heard)]


def test_what_has_not_changed_is_used() -> None:
    as_of, revisions = former()
    c, storage = started()
    operation = c.do('revalidate', as_of)
    assert not operation.done and c.do('begin').done            # nobody waits for it
    while storage.heard:
        assert not operation.done
        packet, answer = storage.heard[0][0], storage.tells_missed
        assert packet.start == 10 and packet.stop == 21
        answer([(10, (1,)), (15, (2, 7))], agrees=False)
    assert add(c, operation, revisions) and cached(c) == [1, 3]
    assert c.load(1).result[:2] == (5, None) and not storage.heard
    assert not c.client.invalidations


def revalidated(c: Conversation, storage: Any, as_of: Any) -> Any:
    operation = c.do('revalidate', as_of)
    while storage.heard:
        storage.tells_missed([(10, ())], agrees=False)
    return operation


def test_what_changes_meanwhile_is_left_out() -> None:
    as_of, revisions = former()
    c, storage = started()
    operation = revalidated(c, storage, as_of)
    c.master.says(Invalidate(21, (1,)))
    assert add(c, operation, revisions[:2])
    c.master.says(Invalidate(22, (3,)))
    assert add(c, operation, revisions[2:]) and cached(c) == [2]


def test_what_is_cached_already_stays() -> None:
    as_of, revisions = former()
    c, storage = started()
    c.load(1)
    storage.loads(5, data=b'loaded')
    assert add(c, revalidated(c, storage, as_of), revisions)
    assert c.load(1).result[4] == b'loaded' and cached(c) == [1, 2, 3]


def test_more_has_changed_meanwhile_than_is_remembered() -> None:
    as_of, revisions = former()
    c, storage = started()
    operation = revalidated(c, storage, as_of)
    c.master.says(Invalidate(21, tuple(range(100, 101 + limits.CHANGES))))
    assert not add(c, operation, revisions) and not cached(c)


def refused(c: Conversation, as_of: Any) -> str:
    operation = c.do('revalidate', as_of)
    assert operation.done and operation.error is not None
    return str(operation.error)


def test_of_another_cluster() -> None:
    as_of, _ = former()
    c, _ = started()
    assert 'another cluster' in refused(c, as_of._replace(cluster_id=b'x' * 16))


def test_of_another_history() -> None:
    as_of, _ = former()
    c, _ = started(history=b'x' * 16)
    assert 'earlier state' in refused(c, as_of)


def test_of_what_the_cluster_has_lost() -> None:
    as_of, _ = former()
    c, _ = started(last_tid=9)
    assert 'earlier state' in refused(c, as_of)


def test_an_older_copy_to_which_others_have_added() -> None:
    as_of, _ = former()
    c, storage = started()
    operation = c.do('revalidate', as_of)
    while storage.heard:
        storage.tells_missed([(15, (2,))], agrees=False)
    assert 'old copy' in str(operation.error)


def test_too_much_has_changed() -> None:
    as_of, _ = former()
    c, storage = started()
    operation = c.do('revalidate', as_of)
    storage.tells_missed([(12, tuple(range(limits.CATCH_UP_OIDS)))], agrees=False)
    assert 'more than' in str(operation.error)


def test_nobody_can_tell() -> None:
    as_of, _ = former()
    c, storage = started()
    operation = c.do('revalidate', as_of)
    storage.refuses(ListTransactions, ErrorCode.REFUSED)
    assert operation.error is not None


def test_nobody_tells_in_time() -> None:
    as_of, _ = former()
    c, _ = started()
    operation = c.do('revalidate', as_of)
    for _ in range(int(limits.CATCH_UP_TIME) + 1):
        c.client.peers[c.master.connection].heard = c.now
        c.wait(1)
    assert 'within' in str(operation.error)


def test_the_cluster_is_brought_back_meanwhile() -> None:
    as_of, revisions = former()
    c, storage = started()
    operation = revalidated(c, storage, as_of)
    c.master.breaks()
    c.wait(1)
    c.welcome(term=2, last_tid=12, history=b'x' * 16)
    assert not add(c, operation, revisions) and not cached(c)


def test_before_the_cluster_is_known() -> None:
    as_of, _ = former()
    c = Conversation()
    operation = c.do('revalidate', as_of)
    assert c.client.cache_to_save() is None
    c.wait(1)
    assert not operation.done
    storage, = c.up(last_tid=20)
    while storage.heard:
        storage.tells_missed([(10, ())], agrees=False)
    assert operation.error is None and operation.done


def test_only_what_is_current_is_saved() -> None:
    c, storage = started(last_tid=10)
    for oid, tid, next_tid in (1, 5, None), (2, 5, 7), (3, 5, None), (4, 12, None):
        c.client.cache.add(oid, tid, next_tid, 0, None, b'data')
    as_of, entries = c.client.cache_to_save()
    c.master.says(Invalidate(11, (3,)))                         # while it is written
    found = [c.client.cache.saved(entry, as_of.heard) for entry in entries]
    assert [it and it[0] for it in found] == [1, None, None, None]


@settings(max_examples=50)
@given(st.lists(st.tuples(st.integers(0, 30), st.integers(0, 300))), st.integers(0, 20_000))
def test_the_same_is_kept_and_used(loads: list[tuple[int, int]], size: int) -> None:
    one, other = Cache(10_000), Cache(size)
    for oid, length in loads:
        entry = one.holds(oid, 2, 1)
        if entry is None:
            one.add(oid, 1, None, 0, None, bytes(length))
        else:
            one.use(entry)
    saved = [it for it in [one.saved(entry, 1) for entry in one.entries()] if it is not None]
    assert len(saved) == len(one)
    for it in saved:
        other.put_back(*it)
    assert other.size <= size
    if size >= 10_000:
        assert [other.saved(entry, 1) for entry in other.entries()] == saved


def test_a_client_that_replaces_another_one_saves_nothing_yet() -> None:
    c = Conversation(former=started()[0].client)
    assert c.client.history is not None and c.client.cache_to_save() is None


def test_a_revalidation_that_has_failed_asks_no_more() -> None:
    as_of, _ = former()
    c, _ = started()
    operation = c.do('revalidate', as_of)
    assert len(c.client.operations.unfinished) > 1
    operation.give_up(c.client, 'too late')
    assert not c.client.operations.unfinished
