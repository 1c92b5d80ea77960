"""When a primary sends invalidations, and what they must precede."""
from typing import Any

import pytest

from neo.protocol import limits
from neo.protocol.packets import Error, Finish, Invalidate, Ping, Sync

from .conversation import begin, finish, lock, running


class Busy:
    """A cluster with many clients, just after a commit."""

    def __init__(self, clients: int = 100, **last: Any) -> None:
        self.talk, (self.storage,) = running()
        self.talk.pace = 1e-5
        self.clients = [self.talk.client(identity=b'%16d' % i) for i in range(clients - 1)]
        self.clients.append(self.talk.client(identity=b'l' * 16, **last))
        self.writer, self.reader = self.clients[:2]
        tid = self.commit()
        assert tids(self.reader) == [tid]       # the first one is not held back
        for client in self.clients:
            client.heard.clear()

    def commit(self, client: Any = None, oids: tuple[int, ...] = (1,)) -> int:
        client = client or self.writer
        finish(client, begin(client), [self.storage], oids=oids)
        return lock(self.storage).tid


def tids(client: Any) -> list[int]:
    return [packet.tid for packet, _ in client.heard if type(packet) in (Invalidate, Finish.Answer)]


@pytest.mark.parametrize('clients', [limits.MANY_CLIENTS, 300])
def test_every_client_learns_of_every_commit_once_in_order_and_in_time(clients: int) -> None:
    busy = Busy(clients)
    committed = [busy.commit(busy.clients[i]) for i in (2, 3, 2, 4)]
    assert not tids(busy.reader)
    assert tids(busy.clients[3]) == committed[:2]
    busy.talk.wait(min(clients * limits.DELAY_PER_CLIENT, limits.INVALIDATION_DELAY))
    assert all(tids(client) == committed for client in busy.clients)


def test_nothing_is_held_back_with_few_clients() -> None:
    busy = Busy(clients=limits.MANY_CLIENTS - 1)
    assert [busy.commit()] == tids(busy.reader) == tids(busy.clients[-1])


def test_server_sync_delays_nobody() -> None:
    """A transaction that begins implicitly, or without server-sync, fetches no invalidations."""
    busy = Busy(clients=3)
    committed = []
    for _ in range(3):
        busy.writer.say(Sync())
        busy.reader.say(Sync())
        committed.append(busy.commit())
        assert tids(busy.reader) == tids(busy.clients[-1]) == committed


@pytest.mark.parametrize('packet, reply', [
    (Sync(), Sync.Answer), (Ping(), Ping.Answer), (Invalidate(1, ()), Error)])
def test_nothing_overtakes_an_invalidation(packet: Any, reply: type) -> None:
    busy = Busy()
    busy.commit()
    busy.reader.say(packet)
    busy.talk.wait(limits.INVALIDATION_DELAY)
    assert [type(packet) for packet, _ in busy.reader.heard] == [Invalidate, reply]


def test_a_new_client_gets_only_later_invalidations() -> None:
    busy = Busy()
    before = busy.commit()
    late = busy.talk.client(identity=b'n' * 16)
    after = busy.commit()
    busy.talk.wait(limits.INVALIDATION_DELAY)
    assert (late.welcome.last_tid, tids(late)) == (before, [after])
    assert tids(busy.reader) == [before, after]


@pytest.mark.parametrize('end', ['term', 'signal', 'exit'])
def test_invalidations_are_sent_before_the_end(end: str) -> None:
    busy = Busy()
    tid, master = busy.commit(), busy.talk.node
    if end == 'term':
        master.begin_again('test')
    elif end == 'signal':
        master.told_to_end(busy.talk.now)
    else:
        master.exit(0)
    busy.talk.act()
    assert tids(busy.reader) == [tid]


def test_only_so_much_is_held_back(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(limits, 'INVALIDATIONS_HELD', 5)
    busy = Busy()
    committed = [busy.commit() for _ in range(3)]
    assert tids(busy.reader) == committed[:2]
    committed.append(busy.commit(oids=(1, 2, 3, 4, 5)))
    assert tids(busy.reader) == committed
