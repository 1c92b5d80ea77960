"""The only storage returns on a read-only server, and cannot promise a new term."""
from typing import Any

import pytest

from ...cluster.monitoring.problems import read_only_server
from ...protocol.limits import CANVASS_DELAY_MAX
from ...protocol.packets import ConditionChanged, ForceStart, RequestTerm, Settle
from ...protocol.types import ClusterState, Copies, Protection, RowTid
from .conversation import Conversation, begin, grant, running, write, write_all
from .test_masters import canvassed, needed


def restart(talk: Any, storage: Any) -> Any:
    storage.leave()
    talk.wait(1)
    cluster = talk.node.cluster
    return talk.storage(identity=storage.identity, id=storage.id, cluster_id=cluster.id,
                        history=cluster.history, term=1)


def resume(storage: Any) -> Any:
    """Grant term 1 again, with the table that the master knows, which is returned."""
    node = storage.driven.node
    table = node.tables.newest.pack()
    request, request_id = storage.last(RequestTerm)
    assert request.term > request.resumable == 1
    has = table, table, node.members.written(), 0, 0, (), (), node.now, node.cluster.history
    storage.say(RequestTerm.Answer(True, 1, *has, Copies(0, (), ())), request_id)
    return table


def test_the_term_continues_with_its_table_and_ttids() -> None:
    talk, (storage,) = running()
    ttids = [begin(talk.client())]
    for _ in range(2):
        storage = restart(talk, storage)
        table = resume(storage)
        assert write(storage).table == table
        storage.reply(Settle, 0)
        client = talk.client()
        assert client.welcome.term == 1
        ttids.append(begin(client))
    assert ttids == sorted(set(ttids))
    storage = restart(talk, storage)
    grant(storage, table, history=talk.node.cluster.history)
    assert write(storage).table.term > 1


def test_a_database_that_lags_is_not_served() -> None:
    talk, (storage,) = running()
    talk.node.acknowledged.learn(talk.node.tables.history, [RowTid(0, 100)])
    storage = restart(talk, storage)
    resume(storage)
    assert talk.node.phase == ClusterState.RECOVERING and 'back in time' in talk.node.reason
    # It may be writable by now, and must not commit in the old term.
    request, _ = restart(talk, storage).last(RequestTerm)
    assert request.term > 1


def test_a_forced_start_needs_a_new_term() -> None:
    talk, (storage,) = running()
    talk.node.acknowledged.learn(talk.node.tables.history, [RowTid(0, 100)])
    storage = restart(talk, storage)
    resume(storage)
    talk.admin().say(ForceStart())
    request, _ = storage.last(RequestTerm)
    assert not request.resumable


@pytest.mark.parametrize('has_left', [False, True])
def test_not_with_a_second_storage(has_left: bool) -> None:
    talk, (first, second) = running(2)
    if has_left:
        second.leave()
    request, _ = restart(talk, first).last(RequestTerm)
    assert not request.resumable


def test_not_if_a_storage_has_joined_since_the_request() -> None:
    talk, (storage,) = running()
    storage = restart(talk, storage)
    grant(talk.storage())
    resume(storage)
    assert not storage.open and talk.node.term > 1


def test_a_restarted_master_only_names_the_cause() -> None:
    talk = Conversation()
    storage = talk.storage(id='S1', cluster_id=b'c' * 16, history=b'h' * 16, term=1)
    assert not storage.last(RequestTerm)[0].resumable
    problem = read_only_server()
    storage.say(ConditionChanged(problem.text, (), (), Protection.UNKNOWN, None, False, None,
                                 [problem]))
    assert 'read-only for S1' in talk.node.reason
    storage.leave()
    assert 'read-only for S1' in talk.node.reason


def test_not_after_a_table_of_a_later_term() -> None:
    """A replica that lags may still have the promise of the interrupted term."""
    talk, (storage,) = running()
    table = talk.node.tables.newest.pack()
    storage = restart(talk, storage)
    grant(storage, table, history=talk.node.cluster.history)
    assert write(storage).table.term > 1
    request, _ = restart(talk, storage).last(RequestTerm)
    assert not request.resumable


def test_not_with_other_masters() -> None:
    def elect(storage: Any) -> Any:
        """Return the request that the storage gets."""
        talk.wait(2 * CANVASS_DELAY_MAX)
        canvassed(storage, second, **known)
        return next(packet for packet, _ in storage.heard if type(packet) is RequestTerm)

    talk, storage, second, known = needed()
    talk.parties[storage.connection + 1].leave()        # S2, which has no cells
    elect(storage)
    for voter in storage, second:
        grant(voter, **known)
    write_all(storage, second)
    storage.reply(Settle, 0)
    write_all(storage, second)
    assert talk.node.phase == ClusterState.RUNNING and not talk.node.tables.pending
    known['table'] = talk.node.tables.newest.pack()
    assert not elect(restart(talk, storage)).resumable
