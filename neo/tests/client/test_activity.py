"""What a client tells of how long its application has waited."""
from typing import Any

import pytest

from ...client.commit.retry import BeginAgain
from ...cluster.records.references import class_name
from ...protocol.checksum import checksum
from ...protocol.packets import Conflict, ConflictsMet, Finish, Load, TellActivity, Vote
from ...protocol.types import Conflicts, Durations, ErrorCode, ObjectSerial, Spent
from ..counting import calls_of
from .conversation import METADATA, Conversation, begun, record


def told(c: Conversation) -> TellActivity.Answer:
    c.master.heard.clear()
    c.master.says(TellActivity(), 99)
    answer, = [packet for packet, request_id in c.master.heard if request_id == 99]
    assert isinstance(answer, TellActivity.Answer)
    return answer


def seconds(durations: Durations) -> tuple[int, float]:
    """How many there are, and their sum."""
    return sum(durations.counts), round(durations.microseconds / 1e6, 3)


def later(c: Conversation, seconds: float) -> None:
    c.now += seconds
    c.client.now = c.now                    # as it is set before each call


def up() -> Any:
    c = Conversation(partitions=1)
    storage, = c.up(last_tid=10)
    return c, storage


def test_a_commit_takes_as_long_as_its_application_waits() -> None:
    c, storage = up()
    txn = c.begin()
    c.do('store', txn, record(1, 5))
    later(c, 100)                            # of the application
    vote = c.do('vote', txn, METADATA)
    later(c, .2)
    storage.votes()
    assert vote.done
    later(c, 100)
    c.do('finish', txn)
    later(c, .3)
    _, answer = c.master.hears(Finish)
    answer(Finish.Answer(txn.ttid, 20))
    found = told(c)
    assert seconds(found.commits) == (1, .5) and found.written == txn.size > 0
    assert seconds(told(c).commits) == (0, 0)       # since then


def test_a_slow_commit_says_what_took_the_time() -> None:
    c, storage = up()
    txn = c.begin()
    c.do('store', txn, record(1, 5))
    c.do('vote', txn, METADATA)
    later(c, 2)
    vote, answer = storage.hears(Vote)
    answer(Vote.Answer(vote.ttid, 0, 'C7', Spent(1_500_000, 300_000, 0)))
    c.do('finish', txn)
    later(c, .5)
    _, answer = c.master.hears(Finish)
    answer(Finish.Answer(txn.ttid, 20, 'S1', 400_000, Spent(0, 50_000, 350_000)))
    where = ('2.00 s to store and vote, S1 last: 1.50 s for a lock held by C7, 0.30 s disk, 0.20 s'
             ' network or queue; 0.50 s to finish, 0.40 s of it on S1: 0.05 s disk, 0.35 s fsync')
    assert c.logged[-1] == (
        "slow commit: 2.50 s (%s), user 'user', description 'description'" % where)
    slow, = told(c).slow
    assert (slow.user, slow.oid, slow.microseconds) == ('user', None, 2_500_000)
    assert slow.where == where and not told(c).slow


def test_what_fails_after_long_is_named_too() -> None:
    c, storage = up()
    txn = c.begin()
    c.do('store', txn, record(1, 5))
    c.do('vote', txn, METADATA)
    later(c, 2)
    storage.says(Conflict(txn.ttid, 0, (ObjectSerial(1, 8),), (), 'C7', Spent(1 << 62, 5, 5)))
    c.do('abort', txn)
    slow, = told(c).slow
    assert slow.where == (
        '2.00 s to store and vote, S1 last: 2.00 s for a lock held by C7; not committed')


def test_a_storage_that_did_not_answer_is_named() -> None:
    c, txn, (one, _) = begun()
    c.do('store', txn, record(1, 5))
    c.do('vote', txn, METADATA)
    one.votes()
    later(c, 2)
    c.outdates('S2')
    c.do('abort', txn)
    slow, = told(c).slow
    assert slow.where == (
        '2.00 s to store and vote, without S2, S1 last: 2.00 s for missing nodes; not committed')


def test_slow_reads_are_named_now_and_then() -> None:
    c, storage = up()
    for oid in range(1, 10):
        c.load(oid)
    later(c, 2)
    for oid in range(1, 10):
        storage.loads(5, oid=oid, data=b'\x80\x03capp.page\nPage\nq\x00.')
    assert [line for line in c.logged if 'slow read' in line] == [
        'slow read of object 0x1 (app.page.Page): 2.00 s (from S1: 2.00 s network or queue)']
    assert [it.oid for it in told(c).slow] == [5, 6, 7, 8, 9]


def test_a_read_that_the_disk_has_kept() -> None:
    c, storage = up()
    c.load(1)
    later(c, 2)
    _, answer = storage.hears(Load)
    answer(Load.Answer(1, 5, None, 0, checksum(b'x'), b'x', None, (), (), Spent(0, 1_900_000, 0)))
    assert told(c).slow[0].where == 'from S1: 1.90 s disk, 0.10 s network or queue'


@pytest.mark.parametrize('gil, where', [
    (.02, '0.50 s disk, 0.02 s GIL or paused process, 1.48 s network or queue'),
    (1.4, '0.50 s disk, 1.40 s GIL or paused process, 0.10 s network, queue or GIL'),
    (2, '0.50 s disk, 1.50 s GIL or paused process')])
def test_a_read_that_has_waited_for_the_gil(gil: float, where: str) -> None:
    c, storage = up()
    c.client.slow.gil_within = lambda start, end: gil
    c.load(1)
    later(c, 2)
    _, answer = storage.hears(Load)
    answer(Load.Answer(1, 5, None, 0, checksum(b'x'), b'x', None, (), (), Spent(0, 500_000, 0)))
    assert told(c).slow[0].where == 'from S1: ' + where


def test_a_commit_counts_the_gil_only_while_it_waits() -> None:
    c, storage = up()
    c.client.slow.gil_within = lambda start, end: (end - start) / 2
    txn = c.begin()
    c.do('store', txn, record(1, 5))
    later(c, 100)
    c.do('vote', txn, METADATA)
    later(c, 2)
    storage.votes()
    later(c, 100)
    c.do('finish', txn)
    later(c, 1)
    _, answer = c.master.hears(Finish)
    answer(Finish.Answer(txn.ttid, 20, 'S1', 800_000, Spent(0, 0, 800_000)))
    assert told(c).slow[0].where == (
        '2.00 s to store and vote, S1 last: 1.00 s GIL or paused process, 1.00 s network, queue or'
        ' GIL; 1.00 s to finish (0.20 s GIL or paused process), 0.80 s of it on S1: 0.80 s fsync')


def test_time_without_a_primary_counts() -> None:
    c, storage = up()
    txn = c.begin()
    c.do('store', txn, record(1, 5))
    vote = c.do('vote', txn, METADATA)
    later(c, 1)
    c.master.breaks()
    assert vote.error is not None
    again = c.do('attempt', BeginAgain(txn))
    c.wait(3)
    c.welcome(10)
    c.gives_ids()
    assert again.result.took == pytest.approx(4, abs=.1)


def test_what_is_aborted_is_no_commit_and_conflicts_are_counted() -> None:
    c, storage = up()
    txn = c.begin()
    c.do('store', txn, record(1, 5))
    c.do('vote', txn, METADATA)
    vote, _ = storage.hears(Vote)
    storage.says(Conflict(vote.ttid, 0, (ObjectSerial(1, 8),)))
    c.do('abort', txn)
    found = told(c)
    assert (seconds(found.commits), found.conflicts, found.written) == ((0, 0), 1, 0)


def reported(c: Conversation) -> list[Conflicts]:
    c.master.heard.clear()
    c.wait(1.1)
    return [it for packet, _ in c.master.heard if type(packet) is ConflictsMet
            for it in packet.conflicts]


def test_conflicts_are_told_with_their_class_and_the_time_that_they_took() -> None:
    c, storage = up()
    c.load(2)
    storage.loads(5, oid=2, data=b'capp\nFolder\n.')
    txn = c.begin()
    c.do('store', txn, record(1, 5)._replace(data=b'capp\nPage\n.'))
    c.do('check', txn, 2, 5)
    c.do('vote', txn, METADATA)
    later(c, .5)
    storage.says(Conflict(txn.ttid, 0, (ObjectSerial(1, 8), ObjectSerial(2, 8))))
    c.client.not_resolved(txn, 2)
    c.do('abort', txn)
    found = reported(c)
    assert [it[:4] for it in found] == [(2, 'app.Folder', 1, 1), (1, 'app.Page', 1, 0),
                                        (None, 'app.Folder', 1, 1), (None, 'app.Page', 1, 0)]
    assert {round(it.microseconds / 1e6, 3) for it in found} == {.25}
    assert not reported(c)


def test_the_class_of_a_hot_object_is_looked_up_once_per_report() -> None:
    c, storage = up()
    for _ in range(2):
        with calls_of(class_name) as lookups:
            for _ in range(3):
                txn = c.begin()
                c.do('store', txn, record(1, 5)._replace(data=b'capp\nPage\n.'))
                c.do('vote', txn, METADATA)
                later(c, .1)
                storage.says(Conflict(txn.ttid, 0, (ObjectSerial(1, 8),)))
                c.do('abort', txn)
        found = reported(c)
        assert len(lookups) == 1
        assert [it[:4] for it in found] == [(1, 'app.Page', 3, 0), (None, 'app.Page', 3, 0)]
        assert found[0].microseconds / 1e6 == pytest.approx(.3, abs=.02)


def test_reads_that_the_application_has_waited_for() -> None:
    c, storage = up()
    c.load(1)
    later(c, .1)
    storage.loads(5, oid=1)
    assert c.load(1).done                   # from the cache
    c.load(2)
    later(c, 1)
    storage.refuses(Load, ErrorCode.NO_OBJECT)
    assert seconds(told(c).reads) == (1, .1)
