"""Loads and prefetches while storages or their readers stall."""
import ctypes
import os
import signal
from concurrent.futures import ThreadPoolExecutor
from typing import Any

import pytest
from ZODB.utils import p64, z64

from ...client.load.failover import Read
from ...protocol import limits
from ...runtime.system import clock, greenlets
from ...runtime.threads.blocking import SLICE
from ..counting import calls_of
from ..daemons import Cluster, wait_for
from .calls import TWO_EQUAL, commit, soon
from .reading import Asker, data_of, fill, frozen, reader_of, sockets
from .test_read_connection_faults import daemon_of


@pytest.fixture(autouse=True)
def patient(monkeypatch: Any) -> None:
    monkeypatch.setattr(limits, 'READ_PATIENCE', 60)


def cold(cluster: Cluster, **options: Any) -> Asker:
    asker = Asker(cluster.client(**options))
    wait_for(lambda: not asker.links.missing(asker.session.core.table.readers()), 'all links')
    return asker.connect()


def load(asker: Asker, oid: int) -> Any:
    return asker.storage.loadBefore(p64(oid), p64(asker.before))[0]


def prefetch(asker: Asker, oids: Any) -> None:
    asker.storage.prefetch(map(p64, oids), p64(asker.before))


@pytest.mark.parametrize('cluster', [TWO_EQUAL], indirect=True)
def test_a_reader_that_answers_late_is_left(cluster: Cluster, caplog: Any) -> None:
    fill(cluster.client())
    asker = cold(cluster, read_ahead=False)
    table = asker.session.core.table
    peer = asker.links.for_reading(table, table.placement.of_oid(0))
    reader = reader_of(daemon_of(cluster, peer))
    with ThreadPoolExecutor(1) as pool, frozen(reader), calls_of(greenlets.wait) as polls:
        def thaw() -> None:
            wait_for(lambda: len(polls) * SLICE > 1.5, 'the load has waited')
            os.kill(reader, signal.SIGCONT)
        pool.submit(thaw)
        assert load(asker, 0) == data_of(0)
    with frozen(reader), soon():
        assert all(load(asker, oid) == data_of(oid) for oid in range(24))
    wait_for(lambda: peer.data.describe() + ' is slow' in caplog.text, 'it is named')


@pytest.mark.parametrize('cluster', [dict(storages=2)], indirect=True)
def test_loads_give_up_the_guesses_of_a_stalled_storage(cluster: Cluster, caplog: Any) -> None:
    fill(cluster.client(), 1000)
    asker = cold(cluster).connect(1)
    stalled = asker.peer(1)
    # Each stall costs a connection, and a reader that has missed two pings gets no new ones.
    for connection in [asker.readers.take(stalled) for _ in range(8)]:
        asker.readers.give_back(stalled, connection)
    with frozen(reader_of(daemon_of(cluster, stalled))), soon():
        for oid in range(1000):
            assert asker.peer(oid) is stalled or load(asker, oid) == data_of(oid)
    wait_for(lambda: stalled.data.describe() + ' is slow' in caplog.text, 'it is named')
    assert asker.reads(1)


@pytest.mark.parametrize('paused', ['client', 'storage'])
def test_an_ordinary_load_blames_the_storage_only_for_its_own_pause(cluster: Cluster,
                                                                    paused: str) -> None:
    fill(cluster.client())
    asker = Asker(cluster.client())
    link, threads = asker.peer().data, asker.session.threads
    link.readers = None                 # as with `readers = 0`
    with ThreadPoolExecutor(1) as pool:
        with frozen(cluster.storages[0].pid), calls_of(Read.resume) as sent:
            loading = pool.submit(load, asker, 0)
            wait_for(lambda: sent, 'the load has begun')
            began = threads.call(clock.now)
            if paused == 'client':
                ctypes.PyDLL(None).usleep(1_200_000)    # holds the GIL, as a garbage collection
            else:
                wait_for(lambda: clock.now() > max(began, threads.awake_since()) + 1.2, 'it stalls')
        assert loading.result() == data_of(0)
    assert bool(link.stalls.slow_until) == (paused == 'storage')


def test_a_prefetch_needs_only_a_reader(cluster: Cluster) -> None:
    """The first objects are too large for a batch, and the others too many for one answer."""
    data = {oid: os.urandom(10_000 if oid < 100 else 4000) for oid in range(1, 700)}
    commit(cluster.client(), (z64, z64, data_of(0)), *[(p64(it), z64, data[it]) for it in data])
    asker = cold(cluster)
    with frozen(cluster.storages[0].pid), calls_of(Read.resume) as ordinary, soon():
        prefetch(asker, data)
        assert {oid: load(asker, oid) for oid in data} == data and not ordinary
    assert asker.storage.cache_statistics()['along'] == len(data)


@pytest.mark.parametrize('is_connected', [True, False])
@pytest.mark.parametrize('end', ['answer', 'kill', 'silence', 'close'])
def test_a_prefetch_ends_in_the_background(cluster: Cluster, is_connected: bool, end: str) -> None:
    fill(cluster.client())
    cluster.close_clients()
    before, asker, reader = sockets(), cold(cluster), reader_of(cluster.storages[0])
    if not is_connected:
        asker.readers.hang_up()
    if end == 'silence':
        asker.readers.patience = 0.1
    with frozen(reader), soon():
        prefetch(asker, range(24))
        if end in ('answer', 'kill'):
            os.kill(reader, signal.SIGCONT if end == 'answer' else signal.SIGKILL)
        if end != 'close':
            wait_for(lambda: len(asker.session.core.cache) == 24, 'the objects are cached')
        asker.storage.close()
    assert sockets() <= before
