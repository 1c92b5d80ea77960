"""Transactions that want the same objects wait for each other, or give way."""
import sys

from neo.protocol.packets import Conflict, GiveWay
from neo.protocol.types import ErrorCode
from neo.storage.commit.conflicts import CurrentTids

from ..counting import calls_of
from .script import OLD, TTID, YOUNG, answer, record


def test_an_older_one_that_has_only_stored_gives_way_to_a_vote(script):
    """It may be waiting for the younger one in another database."""
    script.a.store(OLD, record(1), checks=[(2, 0)])
    vote = script.b.vote(YOUNG, record(1), record(2))
    assert script.a.take(GiveWay).ttid == OLD
    script.a.give_way(OLD)
    assert answer(script.b, vote) == 0
    assert script.b.quiet()
    vote = script.a.vote(OLD, oids=[1])         # from now on its age counts
    assert script.b.take(GiveWay).ttid == YOUNG
    script.b.give_way(YOUNG)
    assert answer(script.a, vote) == 1


def test_a_vote_overtakes_older_stores_that_wait(script):
    c = script.client('C3')
    c.voted(TTID + 2, checks=[(1, 0)], transactions=[])
    script.a.store(OLD, record(1))
    script.b.store(YOUNG, checks=[(1, 0)])
    assert script.b.voted(YOUNG, transactions=[]) == 0
    assert c.quiet()


def test_waiting_for_an_older_one(script):
    script.a.voted(OLD, record(1))
    vote = script.b.vote(YOUNG, record(1))
    assert script.a.quiet() and script.b.quiet()
    script.a.abort(OLD)
    assert answer(script.b, vote) == 0


def test_shared_checks(script):
    script.a.voted(OLD, checks=[(1, 0)], transactions=[])
    script.b.voted(YOUNG, checks=[(1, 0)], transactions=[])
    c = script.client('C3')
    vote = c.vote(TTID + 2, record(1))
    assert c.quiet()
    script.a.abort(OLD)
    assert c.quiet()
    script.b.abort(YOUNG)
    assert answer(c, vote) == 0


def test_give_way_of_a_store(script):
    script.b.store(YOUNG, record(1))
    vote = script.a.vote(OLD, record(1), record(2))
    assert script.b.take(GiveWay).ttid == YOUNG
    assert script.a.quiet()
    script.b.give_way(YOUNG)
    assert answer(script.a, vote) == 0
    vote = script.b.vote(YOUNG, oids=[1])
    script.m.lock(OLD, 100)
    script.m.unlock(OLD)
    conflict = script.b.take(Conflict)
    assert conflict.round == 1 and conflict.conflicts == ((1, 100),)
    script.b.store(YOUNG, record(1, base=100))
    assert answer(script.b, vote) == 1


def test_give_way_of_a_vote_that_was_answered(script):
    script.b.voted(YOUNG, record(1, data=b'young'))
    old = script.a.vote(OLD, record(1, data=b'old'))
    script.b.take(GiveWay)
    script.b.give_way(YOUNG)
    assert answer(script.a, old) == 0
    assert script.m.lock(YOUNG, 99).error == ErrorCode.UNKNOWN_TTID     # it does not count
    young = script.b.vote(YOUNG, oids=[1])
    assert script.b.quiet()
    script.a.abort(OLD)
    assert answer(script.b, young) == 1
    script.m.lock(YOUNG, 100)
    script.m.unlock(YOUNG)
    assert script.a.load(1).data == b'young'
    assert script.nothing_left()


def test_give_way_of_a_vote_that_waits(script):
    c = script.client('C3')
    c.store(TTID, record(2))                    # oldest
    young = script.b.vote(TTID + 2, record(1), record(2))
    middle = script.a.vote(TTID + 1, record(1))
    assert script.b.take(GiveWay).ttid == TTID + 2
    script.b.give_way(TTID + 2)
    assert answer(script.a, middle) == 0
    c.abort(TTID)
    assert script.b.quiet()
    script.a.abort(TTID + 1)
    assert answer(script.b, young) == 1         # the same request, in the new round


def test_give_way_with_a_resolved_record_in_the_engine(script):
    script.commit(script.a, script.m, TTID, 100, record(1))
    script.b.voted(TTID + 2, record(1, base=100, data=b'before'))
    old = script.a.vote(TTID + 1, record(1, base=100))
    script.b.give_way(TTID + 2)
    assert answer(script.a, old) == 0
    young = script.b.vote(TTID + 2, oids=[1])
    script.m.lock(TTID + 1, 101)
    script.m.unlock(TTID + 1)
    assert script.b.take(Conflict).conflicts == ((1, 101),)
    script.b.store(TTID + 2, record(1, base=101, data=b'after'))
    assert answer(script.b, young) == 1
    script.m.lock(TTID + 2, 102)
    script.m.unlock(TTID + 2)
    assert script.b.load(1).data == b'after'


def test_who_gives_way_keeps_what_nobody_waits_for(script):
    script.commit(script.a, script.m, TTID, 100, record(3))

    def calls(others):
        """How many functions are called while a transaction gives way that has written so many."""
        ttid = TTID + 1 + others
        script.b.store(ttid, record(1), record(3), *map(record, range(10, 10 + others)))
        assert script.b.take(Conflict).conflicts == ((3, 100),)
        old = script.a.vote(TTID + 1, record(1))
        script.b.take(GiveWay)
        called = []
        sys.setprofile(lambda frame, event, _: called.append(event))
        try:
            script.b.give_way(ttid)
        finally:
            sys.setprofile(None)
        assert answer(script.a, old) == 0
        conflict = script.b.take(Conflict)
        assert (conflict.round, conflict.conflicts) == (1, ((3, 100),))     # it is told again
        old = script.a.vote(TTID, record(20))
        assert answer(script.a, old) is None and script.b.take(GiveWay)     # that is still locked
        script.a.abort(TTID, TTID + 1)
        script.b.abort(ttid)
        return len(called)

    assert calls(1000) < calls(100) + 100


def test_conflicts_are_told_again_without_a_look_at_the_history(script):
    oids = range(10, 20)
    script.commit(script.a, script.m, TTID, 100, *map(record, oids))
    script.b.store(YOUNG, *map(record, oids))
    script.b.take(Conflict)
    with calls_of(CurrentTids.__getitem__) as lookups:
        script.b.give_way(YOUNG)
    assert not lookups
    assert script.b.take(Conflict).conflicts == tuple((oid, 100) for oid in oids)


def test_it_is_asked_once_per_round(script):
    script.b.store(TTID + 5, record(1), record(2), record(3))
    script.a.store(TTID, record(1), record(2))
    script.a.store(TTID, record(3))
    script.b.take(GiveWay)
    assert script.b.quiet()
    script.b.give_way(TTID + 5)
    script.a.abort(TTID)
    script.a.store(TTID + 1, record(1))
    script.b.take(GiveWay)
    script.b.give_way(TTID + 5, 2)
    script.b.give_way(TTID + 5, 2)              # not a new round
    assert script.node.transactions.by_ttid[TTID + 5].round == 2


def test_who_is_locked_is_not_asked_to_give_way(script):
    script.b.voted(YOUNG, record(1))
    script.m.lock(YOUNG, 100)
    vote = script.a.vote(OLD, record(1))
    assert script.b.quiet()
    script.m.unlock(YOUNG)
    script.a.take(Conflict)
    assert answer(script.a, vote) is None


def test_two_with_two_objects_the_wrong_way_round(script):
    script.a.store(OLD, record(1))
    script.b.store(YOUNG, record(2))
    old = script.a.vote(OLD, record(2), oids=[1, 2])
    young = script.b.vote(YOUNG, record(1), oids=[1, 2])
    script.b.take(GiveWay)
    script.b.give_way(YOUNG)
    assert answer(script.a, old) == 0 and script.b.quiet()
    script.a.abort(OLD)
    assert answer(script.b, young) == 1


def test_all_younger_ones_who_check_are_asked_to_give_way(script):
    checkers = {TTID + i: script.client('C%d' % (i + 3)) for i in (10, 12, 14, 16, 18)}
    for ttid, client in checkers.items():
        client.voted(ttid, checks=[(1, 0)], transactions=[])
    middle = script.b.vote(TTID + 13, record(1))
    assert [ttid - TTID for ttid, client in checkers.items() if not client.quiet()] == [14, 16, 18]
    old = script.a.vote(TTID, record(1))
    for ttid, client in checkers.items():
        assert client.take(GiveWay).ttid == ttid and client.quiet()     # once
        client.give_way(ttid)
    assert answer(script.a, old) == 0 and script.b.quiet()
    votes = {ttid: client.vote(ttid, oids=[], transactions=[])
             for ttid, client in checkers.items()}
    script.a.abort(TTID)
    assert [ttid - TTID for ttid, client in checkers.items()
            if answer(client, votes[ttid]) == 1] == [10, 12]
    assert script.b.quiet()
    for ttid in TTID + 10, TTID + 12:
        checkers[ttid].abort(ttid)
    assert answer(script.b, middle) == 0
    script.b.abort(TTID + 13)
    assert [ttid - TTID for ttid, client in checkers.items()
            if answer(client, votes[ttid]) == 1] == [14, 16, 18]


def test_check_and_write_by_two(script):
    script.a.store(OLD, checks=[(1, 0)])
    script.b.store(YOUNG, checks=[(1, 0)])
    old = script.a.vote(OLD, record(1))
    young = script.b.vote(YOUNG, record(1))
    script.b.take(GiveWay)
    script.b.give_way(YOUNG)
    assert answer(script.a, old) == 0
    script.m.lock(OLD, 100)
    script.m.unlock(OLD)
    assert script.b.take(Conflict).conflicts == ((1, 100),)
    script.b.abort(YOUNG)
    assert answer(script.b, young).error == ErrorCode.UNKNOWN_TTID
    assert script.nothing_left()


def test_a_large_one_gives_way(script):
    for oid in range(1, 7):
        script.b.store(YOUNG, record(oid, data=bytes(1 << 20)))
    script.b.voted(YOUNG, oids=range(1, 7))
    old = script.a.vote(OLD, record(3, data=b'old'))
    script.b.give_way(YOUNG)
    assert answer(script.a, old) == 0
    young = script.b.vote(YOUNG, oids=range(1, 7))
    script.a.abort(OLD)
    assert answer(script.b, young) == 1
    script.m.lock(YOUNG, 100)
    script.m.unlock(YOUNG)
    assert len(script.a.load(3).data) == 1 << 20
    assert script.nothing_left()
