"""Read connections to storages that freeze, restart or lose their primary."""
import logging
import os
import signal
from concurrent.futures import ThreadPoolExecutor
from typing import Any

import pytest
from ZODB.utils import p64, z64

from ...protocol import limits
from ...protocol.packets import LeaveTrail, Load
from ..daemons import Cluster, wait_for
from .calls import TWO_EQUAL, soon
from .reading import Asker, data_of, fill, frozen, reader_of, relayed, sockets

PATIENCE = 1.5


def asker_of(cluster: Cluster, **options: Any) -> Asker:
    storage = cluster.client(**options)
    fill(storage)
    return Asker(storage)


@pytest.fixture
def impatient(cluster: Cluster, monkeypatch: Any) -> Asker:
    monkeypatch.setattr(limits, 'READ_PATIENCE', PATIENCE)
    monkeypatch.setattr(limits, 'SLOW_PAUSE', 0.1)
    return asker_of(cluster)


def daemon_of(cluster: Cluster, peer: Any) -> Any:
    return next(it for it in cluster.storages if it.name == peer.data.name)


def logged(caplog: Any) -> list[str]:
    return [message for message in caplog.messages if 'the readers of' in message]


# -- silence --------------------------------------------------------------------------------------
@pytest.mark.parametrize('is_connected', [True, False])
def test_a_frozen_reader_costs_one_wait(cluster: Cluster, impatient: Asker, caplog: Any,
                                        is_connected: bool) -> None:
    caplog.set_level(logging.INFO)
    asker = impatient.connect()
    if not is_connected:
        asker.readers.hang_up()
    with frozen(reader_of(cluster.storages[0])):
        with soon():
            assert not any([asker.reads() for _ in range(100)])
        wait_for(asker.connections, 'a probe is under way')
        with soon():
            assert not any([asker.reads() for _ in range(100)])
        assert not asker.readers.serves(asker.peer()) and len(asker.connections()) == 1
        assert asker.storage.load(z64)[0] == data_of(0)
    asker.connect()
    wait_for(lambda: len(logged(caplog)) > 1, 'the recovery is logged')
    assert logged(caplog) == [
        'cannot use the readers of S1: no answer; reading through the ordinary connection',
        'using the readers of S1 again']


@pytest.mark.parametrize('cluster', [TWO_EQUAL], indirect=True)
def test_the_next_read_avoids_a_frozen_storage(cluster: Cluster, impatient: Asker) -> None:
    asker = impatient.connect()
    table, peer = asker.session.core.table, asker.peer()
    ids = table.readable[table.placement.of_oid(0)]
    other, daemon = wait_for(lambda: asker.links.reach(ids[1]), 'both'), daemon_of(cluster, peer)
    wait_for(lambda: asker.reads(0, other), 'the other reader answers')
    with frozen(daemon.pid, reader_of(daemon)):
        with soon():
            lost, answer = asker.readers.ask_all([(it, asker.request()) for it in (peer, other)])
        assert lost is None and answer.records and asker.readers.serves(other)
        assert asker.links.is_mute(peer.id) and not asker.links.is_mute(other.id)
        assert {asker.links.for_reading(table, it) for it in range(table.partitions)} == {other}
    wait_for(lambda: peer in {asker.links.for_reading(table, it) for it in range(table.partitions)},
             'the storage is read from again')


@pytest.mark.parametrize('cluster', [TWO_EQUAL], indirect=True)
def test_a_load_waits_for_a_frozen_storage_once(cluster: Cluster, impatient: Asker) -> None:
    asker = Asker(cluster.client())
    table = asker.session.core.table
    wait_for(lambda: not asker.links.missing(table.readers()), 'the client has reached both')
    peer = asker.links.for_reading(table, table.placement.of_oid(0))
    daemon = daemon_of(cluster, peer)
    with frozen(daemon.pid, reader_of(daemon)):
        assert asker.storage.loadBefore(z64, p64(asker.before))[0] == data_of(0)
        assert not asker.readers.serves(peer)
        assert Load.Answer.code not in [code for code, _ in list(peer.requests.values())]


@pytest.mark.parametrize('cluster', [TWO_EQUAL], indirect=True)
@pytest.mark.parametrize('is_connected', [True, False])
def test_the_waits_for_frozen_readers_do_not_add_up(cluster: Cluster, impatient: Asker,
                                                    is_connected: bool) -> None:
    ids = impatient.session.core.table.readers()
    wait_for(lambda: not impatient.links.missing(ids), 'the client has reached both')
    requests = [(impatient.links.reach(id), impatient.request()) for id in ids]
    wait_for(lambda: all(impatient.readers.ask_all(requests)), 'both readers answer')
    if not is_connected:
        impatient.readers.hang_up()
    with frozen(*map(reader_of, cluster.storages)), soon(2 * PATIENCE):
        assert impatient.readers.ask_all(requests) == [None, None]


def test_the_wait_is_shorter_than_the_wait_timeout(cluster: Cluster, monkeypatch: Any) -> None:
    monkeypatch.setattr(limits, 'READ_PATIENCE', 60)
    fill(cluster.client())      # the start may take longer than the next client waits
    asker = Asker(cluster.client(wait_timeout=4)).connect()
    with frozen(reader_of(cluster.storages[0])), soon(4):
        assert not asker.reads()


def test_signals_do_not_restart_the_wait_forever(cluster: Cluster, impatient: Asker) -> None:
    impatient.connect()
    before = signal.signal(signal.SIGALRM, lambda *_: None)
    try:
        with frozen(reader_of(cluster.storages[0])), soon():
            signal.setitimer(signal.ITIMER_REAL, 0.002, 0.002)
            assert not impatient.reads()
    finally:
        signal.setitimer(signal.ITIMER_REAL, 0)
        signal.signal(signal.SIGALRM, before)
    assert not impatient.readers.serves(impatient.peer())


def test_a_trickling_answer_is_given_up(impatient: Asker) -> None:
    with relayed(impatient.peer().data) as relay:
        impatient.connect()
        relay.pace = PATIENCE / 3
        with soon():
            assert not impatient.reads()


def test_trails_for_a_frozen_reader_never_block(cluster: Cluster) -> None:
    asker = asker_of(cluster).connect()
    peer, trail = asker.peer(), LeaveTrail(bytes(8 * limits.TRAIL))
    with frozen(reader_of(cluster.storages[0])), soon(limits.READ_PATIENCE):
        for _ in range(1000):
            asker.readers.tell(peer, trail)
    asker.connect()


def test_closing_wakes_a_waiting_thread(cluster: Cluster, monkeypatch: Any) -> None:
    monkeypatch.setattr(limits, 'READ_PATIENCE', 60)
    before = sockets()
    asker = asker_of(cluster).connect()
    peer = asker.peer()
    with frozen(reader_of(cluster.storages[0])), ThreadPoolExecutor(2) as pool, soon():
        reads = [pool.submit(asker.reads, 0, peer) for _ in range(2)]
        wait_for(lambda: len(asker.connections()) == 2, 'one thread asks, and one connects')
        asker.storage.close()
        assert [it.result() for it in reads] == [False, False]
    assert sockets() <= before


# -- ends -----------------------------------------------------------------------------------------
def test_unusable_readers_are_logged_once(impatient: Asker, caplog: Any) -> None:
    with relayed(impatient.peer().data) as relay:
        relay.refuses = True
        assert not impatient.reads()
        wait_for(lambda: impatient.session.threads.poke() or relay.accepted > 3, 'three probes')
        assert len(logged(caplog)) == 1
        relay.refuses = False
        impatient.connect()


def test_a_killed_reader_raises_no_sigpipe(cluster: Cluster, impatient: Asker) -> None:
    signals: list[Any] = []
    impatient.connect()
    reader = reader_of(cluster.storages[0])
    before = signal.signal(signal.SIGPIPE, lambda *it: signals.append(it))
    try:
        os.kill(reader, signal.SIGKILL)
        wait_for(lambda: reader_of(cluster.storages[0]) != reader, 'the reader is replaced')
        assert not impatient.reads() and not signals
    finally:
        signal.signal(signal.SIGPIPE, before)
    impatient.connect()


@pytest.mark.parametrize('event', ['restart', 'failover', 'replacement'])
def test_connections_end_with_their_link(event: str) -> None:
    with Cluster(masters=3 if event == 'failover' else 1) as cluster:
        asker = asker_of(cluster).connect()
        peer, (connection,) = asker.peer(), asker.connections()
        if event == 'restart':
            cluster.restart(cluster.storages[0])
        elif event == 'failover':
            port = asker.session.core.primary.address[1]
            cluster.kill(*[daemon for daemon, it in zip(cluster.master_daemons, cluster.ports)
                           if it.number == port])
        else:
            with pytest.raises(ZeroDivisionError):
                asker.session.call(lambda: 1 / 0)
        wait_for(lambda: connection._socket.fileno() < 0, 'the connection is closed')
        assert not asker.reads(0, peer)
        asker.storage.sync()
        assert Asker(asker.storage).connect().peer() is not peer


def test_an_answer_after_the_end_of_the_link_does_not_count(cluster: Cluster) -> None:
    """The core loses the link, and the background thread has not closed the connection yet."""
    asker = asker_of(cluster).connect()
    peer = asker.peer()

    def lose_and_ask(core: Any) -> Any:
        core.part(peer, 'a test')       # the storage hears of it when this returns
        return asker.reads(0, peer)
    assert not asker.session.call(lose_and_ask, asker.session.core)
