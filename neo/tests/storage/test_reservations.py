"""The locks of voted transactions are kept for their clients under the next primary."""
from typing import Any

import pytest

from neo.cluster.ids import first_ttid
from neo.protocol.limits import CLIENT_PATIENCE
from neo.protocol.packets import Conflict, HasVoted, Store, Vote
from neo.protocol.types import ErrorCode, ObjectSerial

from .script import OLD, answer, kept, metadata, record

NEXT = first_ttid(2)
OTHER = b'o' * 16


def next_term(script: Any, term: int = 2, settle: tuple[Any, ...] = ()) -> Any:
    """Returns another client, which is there first."""
    script.recover(script.m, term, settle)
    script.announce('C1', identity=OTHER)
    script.announce('C2')
    other = script.knock('C1', term, identity=OTHER)
    other.heard.clear()
    return other


def come_back(script: Any, needs: tuple[int, ...], term: int = 2) -> Any:
    client = script.knock('C2', term)
    asked, request_id = client.pop(HasVoted)
    assert asked.ttids == (OLD,)
    client.heard.clear()
    client.say(HasVoted.Answer(needs), request_id)
    return client


@pytest.mark.parametrize('locked', [False, True])
@pytest.mark.parametrize('wanted', [1, 2])
def test_a_successor_goes_before_older_ones(script: Any, locked: bool, wanted: int) -> None:
    script.a.voted(OLD, record(1), checks=[(2, 0)])
    if locked:
        script.m.lock(OLD, 100)                 # and dropped by the recovery
    other = next_term(script)
    waiting = other.vote(NEXT, record(wanted))
    client = come_back(script, (OLD,))
    script.wait(2 * CLIENT_PATIENCE)
    assert answer(other, waiting) is None
    client.heard.clear()                        # it was asked what it waits for
    client.store(NEXT + 1, record(1))
    vote = client.say(Vote(NEXT + 1, (), (ObjectSerial(2, 0),), (1,), (metadata(1),), (OLD,)))
    assert answer(client, vote) == 0 and answer(other, waiting) is None
    script.m.lock(NEXT + 1, 104)
    script.m.unlock(NEXT + 1)
    if wanted == 1:
        assert other.take(Conflict).conflicts == ((1, 104),)
    else:
        assert answer(other, waiting) == 0


@pytest.mark.parametrize('end', ['denied', 'aborted', 'removed', 'absent'])
def test_a_reservation_ends(script: Any, end: str) -> None:
    script.a.voted(OLD, record(1))
    other = next_term(script)
    waiting = other.vote(NEXT, record(1))
    assert other.quiet()
    if end == 'absent':
        script.wait(CLIENT_PATIENCE)
    else:
        client = come_back(script, () if end == 'denied' else (OLD,))
        if end == 'aborted':
            client.abort(OLD)
        elif end == 'removed':
            script.announce(removed=('C2',))
    assert answer(other, waiting) == 0


def test_a_reservation_is_never_committed_or_taken_by_others(script: Any) -> None:
    script.a.voted(OLD, record(1))
    other = next_term(script)
    client = come_back(script, (OLD,))
    assert script.m.lock(OLD, 100).error == ErrorCode.UNKNOWN_TTID
    assert client.ask(Store(OLD, (record(1),), ())).error == ErrorCode.UNKNOWN_TTID
    other.abort(OLD)
    waiting = other.say(Vote(NEXT, (record(1),), (), (1,), (metadata(1),), (OLD,)))
    client.give_way(OLD)
    assert answer(other, waiting) is None


def test_a_reservation_outlasts_several_primaries(script: Any) -> None:
    script.a.voted(OLD, record(1))
    next_term(script)
    come_back(script, (OLD,))
    other = next_term(script, 3)
    other.vote(first_ttid(3), record(1))
    come_back(script, (OLD,), 3)
    assert other.quiet()


def test_nothing_is_reserved_that_was_committed_or_had_not_voted(script: Any) -> None:
    script.a.voted(OLD, record(1))
    script.a.store(OLD + 1, record(2))
    next_term(script, settle=(kept(OLD, 100),)).voted(NEXT, record(1, base=100), record(2))
