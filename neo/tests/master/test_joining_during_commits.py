"""A client joins before each of three commits and after them, with every division into turns."""
from itertools import product

import pytest

from neo.cluster.nodes import events
from neo.protocol import limits
from neo.protocol.packets import Identify, Lock
from neo.protocol.types import NodeKind

from .conversation import CLUSTER, Party, begin, finish, running
from .test_invalidations import tids

COMMITS = 3


@pytest.mark.long
@pytest.mark.parametrize('clients', [1, 2, limits.MANY_CLIENTS])
@pytest.mark.parametrize('position', range(COMMITS + 1))
def test_a_new_client_learns_of_each_later_commit_once(clients: int, position: int) -> None:
    for turn_ends in product([False, True], repeat=COMMITS):
        talk, (storage,) = running()
        talk.pace = 1e-5
        others = [talk.client() for _ in range(clients)]
        committed, arrivals = [], []
        for _ in range(COMMITS):
            finish(others[0], begin(others[0]), [storage], oids=(1,))
            lock, request_id = storage.take(Lock)
            committed.append(lock.tid)
            arrivals.append(events.Received(storage.connection, Lock.Answer(lock.ttid), request_id))

        connection = len(talk.parties) + 1
        new = talk.parties[connection] = Party(talk, connection, NodeKind.CLIENT, b'N' * 16)
        talk.step(events.Accepted(connection, None))
        identify = Identify(new.kind, None, new.identity, CLUSTER, None, None, 0, '', None,
                            talk.now, '', '')
        arrivals.insert(position, events.Received(connection, identify, 1))

        turn = []
        for arrival, ends_turn in zip(arrivals, [*turn_ends, True]):
            turn.append(arrival)
            if ends_turn:
                talk.step(*turn)
                turn = []
        talk.wait(limits.INVALIDATION_DELAY)

        welcome, _ = new.take(Identify.Answer)
        assert [welcome.last_tid, *tids(new)] == [0, *committed][position:], turn_ends
        assert all(tids(client) == committed for client in others), turn_ends
