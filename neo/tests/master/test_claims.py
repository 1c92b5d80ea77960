"""What clients claim of their transactions, and is not so; what is too much or too high."""
import pytest

from neo.cluster.ids import first_ttid, tid_at
from neo.protocol import limits
from neo.protocol.limits import MAX_OIDS_AHEAD, MAX_TTIDS_AHEAD, MAX_TTIDS_OPEN
from neo.protocol.packets import (ClientIsSilent, DropLocked, Error, Finish, Invalidate, Lock,
                                  MayBeAhead, NodesChanged, ReserveOids, Settle, TakeOids,
                                  TakeTtids)
from neo.protocol.types import (CHUNKS, MAX_OID, MAX_TID, MOST_AHEAD, MOST_OIDS_AHEAD, Ballot,
                                ClusterState, ErrorCode, TableKey)

from .conversation import (Conversation, begin, finish, grant, lock, never_voted, refusal, running,
                           write)


def claim(client, **fields):
    """Finish what is right but for these; the code and message of the refusal."""
    ttid = begin(client)
    storages = fields.pop('voted', None)
    right = dict(ttid=ttid, table=(1, 1), oids=(1,), checked=(), imposed=(), voted=tuple(
        (storage.id, storage.welcome.session) for storage in client.driven.parties.values()
        if storage.id and storage.id[0] == 'S') if storages is None else storages)
    right.update(fields)
    client.say(Finish(**right))
    error, _ = client.take(Error)
    return error.error, error.message


def still_works(talk, storages):
    """Nobody was disturbed, and nothing is left."""
    assert all(storage.open and not storage.hears(Lock) for storage in storages)
    client = talk.client()
    finish(client, begin(client), storages, oids=(1,))
    for storage in storages:
        lock(storage)
    assert client.hears(Finish.Answer)


@pytest.mark.parametrize('fields, message', [
    ({'voted': ()}, 'has not voted'),
    ({'voted': (('S1', 1), ('S1', 1), ('S2', 2))}, 'voted twice'),
    ({'voted': (('S1', 1), ('S2', 3))}, 'has disconnected'),
    ({'oids': (MAX_OID + 1,)}, 'above the highest'),
    ({'oids': (MAX_OID + 1, CHUNKS + 1)}, 'above the highest'),
    ({'oids': (1, CHUNKS + MAX_OID + 1)}, 'above the highest'),
    ({'oids': (), 'imposed': ((1000, (MAX_OID + 1,)),)}, 'above the highest'),
    ({'imposed': ((1000, (1,)),)}, 'oids that belong to no tid'),
    ({'oids': (), 'imposed': ((1000, (1,)), (1000, (2,)))}, 'is not above'),
    ({'oids': (), 'imposed': ((1001, (1,)), (1000, (2,)))}, 'is not above'),
    ({'oids': (), 'imposed': ((0, (1,)),)}, 'is not above'),
    ({'oids': (), 'imposed': ((MAX_TID + 1, (1,)),)}, 'above the highest'),
    ({'oids': (), 'imposed': [(1000 + i, ()) for i in range(limits.MAX_IMPORTED + 1)]},
     'in one request'),
    ({'ttid': first_ttid(2)}, 'was not begun by this client'),
    ({'ttid': first_ttid(1) + 999}, 'was not begun by this client'),
])
def test_a_wrong_claim_fails_that_transaction(fields, message):
    talk, storages = running(2, replicas=1)
    client = talk.client()
    assert message in claim(client, **fields)[1]
    assert client.open
    still_works(talk, storages)


@pytest.mark.parametrize('other', ['S9', 'C1'])
def test_a_vote_of_who_has_no_cell_does_not_matter(other):
    """It may have been taken out of the table meanwhile."""
    talk, storages = running(2, replicas=1)
    client = talk.client()
    voted = Ballot('S1', 1), Ballot('S2', 2), Ballot(other, 3)
    client.say(Finish(begin(client), TableKey(1, 1), (1,), (), voted, ()))
    for storage in storages:
        lock(storage)
    assert client.hears(Finish.Answer)


def test_a_newcomer_has_no_vote():
    talk, (storage,) = running()
    newcomer = talk.storage()
    grant(newcomer)
    write(storage), write(newcomer)
    client = talk.client()
    finish(client, begin(client), [storage, newcomer], oids=(1,))
    assert not newcomer.hears(Lock)
    lock(storage)
    assert client.hears(Finish.Answer)


@pytest.mark.parametrize('kind, count', [
    (TakeOids, 0), (TakeOids, MAX_OIDS_AHEAD + 1), (TakeOids, (1 << 63) - 1),
    (TakeTtids, 0), (TakeTtids, MAX_TTIDS_AHEAD + 1)])
def test_counts_out_of_range_are_refused(kind, count):
    talk, storages = running()
    client = talk.client()
    client.say(kind(count))
    assert refusal(client) == ErrorCode.REFUSED and client.open
    still_works(talk, storages)


def test_a_tid_far_ahead_of_all_clocks_is_refused():
    talk, (storage,) = running()
    client = talk.client()
    ahead = tid_at(talk.now + MOST_AHEAD + 60)
    assert claim(client, oids=(), imposed=((ahead, (1,)),))[0] == ErrorCode.REFUSED
    near = tid_at(talk.now + MOST_AHEAD - 60)
    finish(client, begin(client), [storage], imposed=((near, (1,)),))
    assert lock(storage).tid == near
    # Those that follow may go as far, and no further: else each would use up another year.
    next_to_it = near + (30 << 32) // 60
    finish(client, begin(client), [storage], imposed=((next_to_it, (1,)),))
    assert lock(storage).tid == next_to_it
    assert claim(client, oids=(), imposed=((ahead, (1,)),))[0] == ErrorCode.REFUSED
    far = tid_at(talk.now + 10 * MOST_AHEAD)        # its user says that he wants it
    client.say(MayBeAhead())
    finish(client, begin(client), [storage], imposed=((far, (1,)),))
    assert lock(storage).tid == far


def test_an_import_that_is_ahead_does_not_fill_the_log():
    talk, (storage,) = running()
    client = talk.client()
    for number in range(100):
        tid = tid_at(talk.now + 1000 + number)
        finish(client, begin(client), [storage], imposed=((tid, (1,)),))
        assert lock(storage).tid == tid
    assert len([line for line in talk.logged if 'importing transactions' in line]) == 1


def test_a_clock_of_a_storage_that_is_right_counts():
    talk, (storage,) = running(clock=1e6)
    client = talk.client()
    imposed = tid_at(talk.now + 1e6)
    finish(client, begin(client), [storage], imposed=((imposed, (1,)),))
    assert lock(storage).tid == imposed


def test_the_last_oid_there_can_be():
    talk, (storage,) = running()
    client = talk.client()
    finish(client, begin(client), [storage], oids=(MAX_OID,))
    assert refusal(client) == ErrorCode.REFUSED         # none would be left for others
    client.say(MayBeAhead())
    finish(client, begin(client), [storage], oids=(MAX_OID,))
    lock(storage)
    assert client.hears(Finish.Answer)
    client.say(TakeOids(1))
    assert refusal(client) == ErrorCode.REFUSED
    still_works(talk, [storage])


def test_oids_far_above_all_others_are_refused():
    """Else each transaction could use up as many again."""
    talk, (storage,) = running()
    client = talk.client()
    finish(client, begin(client), [storage], oids=(MOST_OIDS_AHEAD,))
    lock(storage)
    assert client.hears(Finish.Answer)
    assert claim(client, oids=(MOST_OIDS_AHEAD + 2,))[0] == ErrorCode.REFUSED
    still_works(talk, [storage])


def test_storages_know_how_high_the_oids_of_an_import_are():
    """They refuse those that are far above all that they know of."""
    talk, storages = running(2)
    client, highest = talk.client(), 1 << 50
    client.say(MayBeAhead())
    finish(client, begin(client), storages, imposed=((1000, (highest,)),))
    assert all(storage.last(ReserveOids)[0].mark > highest for storage in storages)


def test_chunks_are_written_and_not_told():
    """Nor is any oid taken for given because of them."""
    talk, (storage,) = running()
    client, other = talk.client(), talk.client()
    finish(client, begin(client), [storage], oids=(1, 2, CHUNKS + 5, CHUNKS + 10 ** 9))
    lock(storage)
    assert client.hears(Finish.Answer) and other.take(Invalidate)[0].oids == (1, 2)
    client.say(TakeOids(1))
    mark = storage.take(ReserveOids)
    storage.say(ReserveOids.Answer(mark[0].mark), mark[1])
    assert client.take(TakeOids.Answer)[0].first < 100


def test_a_mark_that_is_above_all_oids_stops_nothing_but_oids():
    talk = Conversation()
    storage = talk.known(1, ['S1'], mark=(1 << 63) - 1, last_tid=(1 << 63) - 1)
    write(storage)
    storage.reply(Settle, (1 << 63) - 1)
    assert talk.node.phase == ClusterState.RUNNING
    client = talk.client()
    client.say(TakeOids(1))
    assert refusal(client) == ErrorCode.REFUSED
    finish(client, begin(client), [storage], oids=(1,))     # there are no tids either
    assert refusal(client) == ErrorCode.REFUSED
    assert client.open and storage.open and not storage.hears(Lock)


def test_the_last_oids_are_given():
    talk = Conversation()
    storage = talk.known(1, ['S1'], mark=MAX_OID - 5)
    write(storage)
    storage.reply(Settle, 0)
    client = talk.client()
    client.say(TakeOids(3))
    # A storage takes no higher one.
    assert storage.reply(ReserveOids, MAX_OID).mark == MAX_OID
    assert client.take(TakeOids.Answer)[0].first == MAX_OID - 5
    client.say(TakeOids(3))
    assert refusal(client) == ErrorCode.REFUSED
    client.say(TakeOids(2))
    assert client.take(TakeOids.Answer)[0].first == MAX_OID - 2
    assert storage.open and not storage.hears(ReserveOids)


def test_after_the_last_tid():
    talk = Conversation()
    storage = talk.known(1, ['S1'], last_tid=MAX_TID)
    write(storage)
    storage.reply(Settle, MAX_TID)
    client = talk.client()
    finish(client, begin(client), [storage], oids=(1,))
    assert refusal(client) == ErrorCode.REFUSED and not storage.hears(Lock)


def test_the_oldest_of_very_many_ttids_are_forgotten():
    talk, (storage,) = running()
    client = talk.client()
    first = begin(client)
    last = first
    while last - first < MAX_TTIDS_OPEN:
        client.say(TakeTtids(MAX_TTIDS_AHEAD))
        last = client.take(TakeTtids.Answer)[0].first + MAX_TTIDS_AHEAD - 1
    finish(client, first, [storage], oids=(1,))
    assert refusal(client) == ErrorCode.RETRY
    finish(client, last - MAX_TTIDS_OPEN + 1, [storage], oids=(1,))
    lock(storage)
    assert client.hears(Finish.Answer)


def test_what_waits_for_a_table_is_limited(monkeypatch):
    monkeypatch.setattr(limits, 'MAX_VALUES', 1000)
    talk, (first, second) = running(2, replicas=1)
    client, other = talk.client(), talk.client()
    second.leave()                              # the next table is on its way
    oids = tuple(range(1, 601))
    finish(client, begin(client), [first], oids=oids)
    ttid = begin(client)
    finish(client, ttid, [first], checked=oids)
    assert refusal(client) == ErrorCode.NOT_READY
    finish(other, begin(other), [first], oids=oids)
    write(first)
    lock(first), lock(first)
    assert client.hears(Finish.Answer) and other.hears(Finish.Answer)
    finish(client, ttid, [first], checked=oids)
    assert first.hears(Lock)


def claimed():
    """A client says that both have voted; the second one has not."""
    talk, (first, second) = running(2, replicas=1)
    client = talk.client()
    ttid = begin(client)
    finish(client, ttid, [first, second], oids=(1,))
    lock(first)
    never_voted(second)
    return talk, first, second, client


def test_a_vote_that_was_not_is_undone_where_others_have_locked():
    """And nothing that comes later is told before."""
    talk, first, second, client = claimed()
    other = talk.client()
    finish(other, begin(other), [first, second], oids=(2,))
    lock(first)
    lock(second)
    assert not client.hears(Error) and not other.hears(Finish.Answer)
    packet, request_id = first.take(DropLocked)
    first.say(DropLocked.Answer(packet.ttid), request_id)
    assert refusal(client) == ErrorCode.RETRY
    assert other.hears(Finish.Answer) and not second.hears(DropLocked)
    still_works(talk, [first, second])


def test_a_storage_that_is_lost_meanwhile_is_out_of_date_first():
    talk, first, second, client = claimed()
    assert first.take(DropLocked)
    first.leave()
    assert not client.hears(Error)
    write(second)
    assert refusal(client) == ErrorCode.RETRY


def test_a_client_that_is_silent_is_dropped():
    talk, (storage,) = running()
    silent, other = talk.client(), talk.client()
    storage.say(ClientIsSilent(silent.id))
    assert not silent.open and other.open
    assert storage.last(NodesChanged)[0].removed == (silent.id,)
    for id in silent.id, 'C99', storage.id:     # it has gone meanwhile, or is no client
        storage.say(ClientIsSilent(id))
    still_works(talk, [storage])


def test_what_is_said_of_a_silent_client_may_come_late():
    talk, (storage, other) = running(2)
    client = talk.client()
    other.leave()
    assert talk.node.phase == ClusterState.RECOVERING
    storage.say(ClientIsSilent(client.id))
    assert storage.open
