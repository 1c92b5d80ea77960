"""A retry that fails halfway must not lose any part of its transaction."""
from collections.abc import Callable

import pytest

from neo.client.commit.procedure import Commit
from neo.client.encoding.compression import uncompressed
from neo.client.exception import TransactionFailed
from neo.protocol.packets import Abort, Finish, Vote
from neo.protocol.types import CHUNKS, ErrorCode, Record
from neo.simulation.access import SimulatedAccess

from .conversation import METADATA, Conversation, record

ROUTED, BUFFERED, CHECKED = 1, 2, 3     # oids
CHUNK = record(CHUNKS + 1, 0)


def replace_the_primary(c: Conversation, term: int) -> None:
    c.master.breaks()
    c.wait(1)
    c.welcome(term=term)
    c.next_ttid = term << 43
    c.gives_ids()


def needing_a_retry(c: Conversation, accident: Callable[[], None]) -> Commit:
    """Return a commit whose first retry has this accident while it reads a blob again."""
    accidents = [accident]

    def read_again() -> Record:
        if accidents:
            accidents.pop()()
        return CHUNK
    c.up()
    commit = Commit(SimulatedAccess(c), None, uncompressed, lambda: c.now, METADATA, None)
    c.run(commit.begin)
    c.run(commit.store_all, [record(ROUTED, 5)])
    c.run(commit.store_chunk, CHUNK, read_again)
    c.run(commit.check, CHECKED, 5)
    c.run(commit.store, record(BUFFERED, 5))
    replace_the_primary(c, term=2)
    return commit


def assert_the_vote_is_complete(c: Conversation, commit: Commit) -> None:
    storage = c.meet('S1')
    c.run(commit.vote)
    vote, _ = storage.pop(Vote)
    assert sorted(it.oid for it in vote.records) == [ROUTED, BUFFERED, CHUNK.oid]
    assert vote.checks == ((CHECKED, 5),)


@pytest.mark.parametrize('error', [OSError, KeyboardInterrupt])
def test_nothing_is_lost_if_the_application_continues_after_a_failed_retry(
        error: type[BaseException]) -> None:
    def fail() -> None:
        raise error
    c = Conversation()
    commit = needing_a_retry(c, fail)
    with pytest.raises(error):
        c.run(commit.flush)
    c.gives_ids()
    assert_the_vote_is_complete(c, commit)


def test_nothing_is_lost_if_the_next_primary_fails_during_a_retry() -> None:
    c = Conversation()
    commit = needing_a_retry(c, lambda: replace_the_primary(c, term=3))
    c.run(commit.flush)
    assert commit.attempts == 3
    assert_the_vote_is_complete(c, commit)


def test_an_aborted_commit_is_not_retried() -> None:
    c = Conversation()
    commit = needing_a_retry(c, lambda: None)
    c.run(commit.abort)
    with pytest.raises(TransactionFailed, match='aborted'):
        c.run(commit.flush)
    assert not c.client.transactions


def test_a_refused_retry_releases_its_locks_after_an_abort() -> None:
    c = Conversation()
    storage, = c.up()
    commit = Commit(SimulatedAccess(c), None, uncompressed, lambda: c.now, METADATA, None)
    c.run(commit.begin, [record(ROUTED, 5)])
    for is_retry in False, True:
        c.run(commit.collect_votes)
        storage.votes()
        c.run(commit.finish_attempt)
        if is_retry:
            c.run(commit.abort)
        c.master.refuses(Finish, ErrorCode.RETRY)
    storage.hears(Abort)                # of the first attempt
    storage.hears(Abort, ttids=(commit.transaction.ttid,))
