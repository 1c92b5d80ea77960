"""A load that is answered before the invalidation of its revision arrives."""
import select
import socket
import threading
from concurrent.futures import ThreadPoolExecutor, wait
from contextlib import closing, suppress

from ZODB.utils import z64

from ..alarms import before_line
from ..daemons import Cluster, wait_for
from .calls import commit
from .test_restore_outcomes import busy_background, on_entering


def relay(listener: socket.socket, address: str, gate: threading.Lock) -> None:
    """Relay one connection, except while somebody holds the gate."""
    host, port = address.rsplit(':', 1)
    listener.settimeout(30)
    with (listener.accept()[0] as client, socket.create_connection((host, int(port))) as master,
          suppress(OSError)):
        while ready := select.select([client, master], [], [], 30)[0]:
            if not (data := ready[0].recv(4096)):
                return
            with gate:
                (master if ready[0] is client else client).sendall(data)


def test_it_waits_for_an_invalidation_that_is_being_queued(cluster: Cluster) -> None:
    def load() -> tuple[bytes, bytes]:
        with before_line(2, lambda code: code.co_qualname == 'Loader.load_before', pause):
            return storage.getTid(z64), storage.lastTransaction()

    def pause() -> None:
        loaded.set()
        assert heard.wait(30)

    def resume() -> None:
        heard.set()
        wait([answer], timeout=.2)      # it may wait for this thread
    gate, loaded, heard = threading.Lock(), threading.Event(), threading.Event()
    with socket.create_server(('127.0.0.1', 0)) as listener, ThreadPoolExecutor(2) as pool:
        pool.submit(relay, listener, cluster.masters, gate)
        storage = cluster.client(master_nodes='%s:%d' % listener.getsockname())
        with closing(storage), busy_background(storage):
            with gate:
                tid = commit(cluster.client(), (z64, z64, b'data'))
                answer = pool.submit(load)
                assert loaded.wait(30)
            with on_entering('Invalidations.add', resume):
                wait_for(storage._access.take_in, 'it is announced')
            assert answer.result(10) == (tid, tid)
