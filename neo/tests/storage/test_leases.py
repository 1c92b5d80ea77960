"""The order of votes, and the locks that a retry reserves."""
import pytest

from neo.cluster.ids import first_ttid
from neo.cluster.nodes.roles import READER
from neo.protocol.limits import LEASE_FACTOR, LEASE_MARGIN, LOCK_PATIENCE, MAX_RESERVATIONS
from neo.protocol.packets import (ClusterStateChanged, Conflict, Delayed, Drain, GaveWay, GiveWay,
                                  Load, RequestTerm, ReservationEnded, Reserve, Reserved, Settle,
                                  StartLease, Vote)
from neo.protocol.types import ClusterState, Ticket
from neo.protocol.versions import NEO_2_5, NEO_2_6

from .script import CANDIDATE, OLD, YOUNG, Script, answer, metadata, record, table

EARLY = Ticket(5, 1)
MIDDLE = Ticket(5, 2)
LATE = Ticket(6, 1)
LEASE = LEASE_FACTOR + LEASE_MARGIN     # seconds, after an attempt of one second


def reserve(client, written=(1,), checked=(), duration=1, cap=10, number=1):
    client.say(Reserve(number, MIDDLE, written, checked, duration * 1000, cap * 1000))


def hold(client, **options):
    reserve(client, **options)
    assert client.take(Reserved) == Reserved(1, 0)
    client.say(StartLease(1))


def vote(client, ttid, oids=(1,), **fields):
    records = tuple(record(oid) for oid in oids)
    return client.say(Vote(ttid, records, (), oids, (metadata(*oids),), **fields))


def assert_expires_after(script, seconds):
    waiting = vote(script.b, YOUNG)
    script.wait(seconds - 0.1)
    assert answer(script.b, waiting) is None
    script.wait(0.2)
    assert answer(script.b, waiting) == 0
    assert script.a.take(ReservationEnded).has_expired


@pytest.mark.parametrize('has_stored', [False, True])
def test_tickets_order_the_votes(script, has_stored):
    hold(script.a)
    if has_stored:
        script.b.store(YOUNG, record(1))
    second = vote(script.b, OLD, ticket=LATE)
    first = vote(script.b, YOUNG, ticket=EARLY)
    script.a.abort(1)
    assert answer(script.b, first) == 0
    assert answer(script.b, second) is None


def test_the_vote_of_the_retry_precedes_an_older_one(script):
    hold(script.a)
    rival = vote(script.b, OLD, ticket=EARLY)
    retry = vote(script.a, YOUNG, ticket=MIDDLE, is_retry=True)
    script.a.abort(1)
    assert answer(script.a, retry) == 0
    assert answer(script.b, rival) is None


def test_loads_checks_and_other_objects_do_not_wait(script):
    script.commit(script.b, script.m, OLD, 100, record(1))
    hold(script.a, checked=(2,))
    assert type(script.b.load(1)) is Load.Answer
    script.b.voted(YOUNG, record(3), checks=[(2, 0)])
    script.b.abort(YOUNG)
    assert answer(script.b, vote(script.b, YOUNG + 1, (2,))) is None


def test_it_yields_and_is_granted_again(script):
    reserve(script.a)
    script.a.take(Reserved)
    older = vote(script.b, OLD, ticket=EARLY)
    assert script.a.take(GiveWay).ttid == 1
    script.a.give_way(1)
    assert answer(script.b, older) == 0
    assert script.a.quiet()
    script.b.abort(OLD)
    assert script.a.take(Reserved).round == 1


def test_it_ends_after_its_cap_if_it_never_starts(script):
    reserve(script.a)
    assert_expires_after(script, 10)


def test_nobody_else_ends_it_and_it_cannot_be_renewed(script):
    hold(script.a)
    script.wait(1)
    script.a.say(StartLease(1))
    reserve(script.a)
    assert not script.a.take(ReservationEnded).has_expired
    script.b.abort(1)
    assert_expires_after(script, LEASE - 1)


def test_the_vote_timeout_of_the_primary_limits_it():
    script = Script()
    master = script.announcer = script.join()
    master.ask(RequestTerm(1, CANDIDATE))
    script.write_table(master, table())
    master.ask(Settle(()))
    master.say(ClusterStateChanged(ClusterState.RUNNING, '', vote_timeout=3))
    script.a = script.client('C1')
    script.b = script.client('C2')
    reserve(script.a, duration=4)
    assert not script.a.take(ReservationEnded).has_expired
    hold(script.a)
    assert_expires_after(script, 3)


def test_its_client_is_not_questioned(script):
    hold(script.a, duration=100, cap=300)
    vote(script.b, OLD)
    script.wait(2 * LOCK_PATIENCE)
    assert script.a.quiet()


@pytest.mark.parametrize('end', ['disconnected', 'removed', 'drain'])
def test_its_end_wakes_a_waiting_vote(script, end):
    hold(script.a)
    waiting = vote(script.b, OLD)
    if end == 'disconnected':
        script.a.leave('reset')
    elif end == 'removed':
        script.announce(removed=['C1'])
    else:
        script.m.say(Drain())
    assert answer(script.b, waiting) == 0


def test_it_ends_with_the_term(script):
    hold(script.a)
    script.recover(script.m, 2)
    assert not script.node.leases.by_client
    script.client('C1', 2).voted(first_ttid(2), record(1))


def test_none_begins_during_a_drain(script):
    script.m.say(Drain())
    reserve(script.a)
    assert not script.a.take(ReservationEnded).has_expired
    assert script.nothing_left()


def test_a_read_only_certificate_cannot_reserve(script):
    script.node.peers[script.a.connection].role = READER
    reserve(script.a)
    script.b.voted(OLD, record(1))


def test_too_many_are_refused_but_commits_are_not(script):
    for number in range(MAX_RESERVATIONS + 1):
        reserve(script.a, number=number)
    assert script.a.take(ReservationEnded).number == MAX_RESERVATIONS
    script.a.voted(OLD, record(2))


def test_a_promised_vote_revokes_it(script):
    hold(script.a)
    vote(script.b, OLD, (2,), formers=(7,))
    assert script.a.quiet()
    assert answer(script.b, vote(script.b, YOUNG, formers=(8,))) == 0
    assert not script.a.take(ReservationEnded).has_expired


def test_it_does_not_keep_what_a_waiting_promised_vote_has_yielded(script):
    script.b.voted(YOUNG + 1, record(3))
    promised = vote(script.b, YOUNG, (1, 2, 3), formers=(8,))
    reserve(script.a)                   # and then its client freezes
    vote(script.b, OLD, (2,), formers=(7,))
    script.b.give_way(YOUNG)
    script.b.abort(OLD, YOUNG + 1)
    assert answer(script.b, promised) == 1


def speak(script, client, version):
    script.node.peers[client.connection].version = version


@pytest.mark.parametrize('version, fields, waits', [
    (None, {'ends_leases': True}, False), (NEO_2_5, {}, False), (NEO_2_6, {}, True)])
def test_who_cannot_reserve_does_not_wait(script, version, fields, waits):
    if version:
        speak(script, script.b, version)
    hold(script.a)
    assert (answer(script.b, vote(script.b, YOUNG, **fields)) is None) == waits
    assert script.a.quiet() == waits


@pytest.mark.parametrize('is_lease_first', [False, True])
@pytest.mark.parametrize('written, checked, survives', [
    ((1,), (), False), ((2,), (), False), ((), (1,), False), ((3,), (2,), True)])
def test_no_lease_shares_an_object_with_such_a_vote(script, is_lease_first, written, checked,
                                                    survives):
    if is_lease_first:
        reserve(script.a, written, checked)
    script.b.say(Vote(YOUNG, (record(1),), ((2, 0),), (1,), (metadata(1),), ends_leases=True))
    if not is_lease_first:
        reserve(script.a, written, checked)
    assert bool(script.node.leases.by_client) == survives


def test_a_withdrawn_vote_holds_up_nobody_and_is_checked_again(script):
    hold(script.a)
    delayed = vote(script.b, OLD, (1, 2), ticket=EARLY)
    assert script.b.take(Delayed) == Delayed(OLD, True)
    script.b.say(GaveWay(OLD, 1, True))
    script.commit(script.client('C3'), script.m, YOUNG, 100, record(2))
    assert script.b.quiet()
    script.a.abort(1)
    assert script.b.take(Delayed) == Delayed(OLD, False)
    assert answer(script.b, delayed) is None
    script.b.give_way(OLD, 2)
    assert list(script.b.take(Conflict).conflicts) == [(2, 100)]
    script.b.store(OLD, record(2, 100))
    assert answer(script.b, delayed) == 2


def test_a_withdrawn_vote_gives_up_what_it_has_checked(script):
    script.b.voted(OLD, record(1), checks=[(2, 0)])
    script.b.say(GaveWay(OLD, 1, True))
    script.a.voted(YOUNG, record(2))


def test_all_delayed_votes_hear_of_its_end(script):
    hold(script.a)
    for ttid in OLD, YOUNG:
        vote(script.b, ttid)
        assert script.b.take(Delayed) == Delayed(ttid, True)
    script.a.abort(1)
    assert {script.b.take(Delayed).ttid for _ in range(2)} == {OLD, YOUNG}


def test_a_vote_that_returns_behind_a_lease_is_delayed(script):
    vote(script.b, OLD)
    script.b.say(GaveWay(OLD, 1, True))
    hold(script.a)
    script.b.give_way(OLD, 2)
    assert script.b.take(Delayed) == Delayed(OLD, True)


def test_a_store_of_a_withdrawn_vote_takes_no_lock(script):
    delayed = vote(script.b, OLD, (1,))
    script.b.say(GaveWay(OLD, 1, True))
    script.b.store(OLD, record(2))
    assert delayed and not script.node.transactions.locks.held
    script.b.abort(OLD)
    assert script.nothing_left()


def test_a_vote_is_delayed_by_a_younger_lease_only_once_that_starts(script):
    reserve(script.a)
    vote(script.b, OLD, ticket=EARLY)
    assert script.b.quiet()
    script.a.say(StartLease(1))
    assert script.b.take(Delayed).is_delayed


@pytest.mark.parametrize('who', ['retry', 'client of 2.6'])
def test_who_is_not_asked_to_withdraw(script, who):
    if who == 'client of 2.6':
        speak(script, script.b, NEO_2_6)
    hold(script.a)
    vote(script.b, OLD, ticket=LATE, is_retry=who == 'retry')
    assert script.b.quiet()


@pytest.mark.parametrize('is_queued', [False, True])
def test_such_a_vote_does_not_wait_for_a_lease_behind_another_vote(script, is_queued):
    hold(script.a)
    if is_queued:
        script.a.voted(YOUNG + 1, record(2))
    vote(script.b, OLD, (1, 2), ticket=EARLY, is_retry=True)
    vote(script.client('C3'), YOUNG, (2,), ticket=LATE, ends_leases=True)
    assert not script.a.take(ReservationEnded).has_expired


def test_a_withdrawn_vote_may_claim_to_end_leases(script):
    hold(script.a)
    script.b.voted(OLD, record(2))
    script.b.say(GaveWay(OLD, 1, True))
    assert answer(script.b, vote(script.b, OLD, (2,), ends_leases=True)) is None
