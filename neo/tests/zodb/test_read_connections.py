"""The client's read connections, with real storages: what they answer and cost, and who shares
them.  Faults are in test_read_connection_faults.py."""
import os
import select
import socket
import sys
import warnings
from collections.abc import Callable, Iterator
from concurrent.futures import ThreadPoolExecutor
from contextlib import suppress
from pathlib import Path
from types import FrameType
from typing import Any

import pytest
from ZODB.utils import p64, z64

from ...client.load.loads import LoadObject
from ...protocol import limits
from ...protocol.packets import LeaveTrail, ReadSnapshot
from ...protocol.versions import HELLO
from ...runtime.security import greeting, handshake_2_9
from ...scripts import neoctl
from ..alarms import before_line
from ..counting import calls_of
from ..daemons import Cluster, wait_for
from ..forks import fork
from ..garbage import collect_garbage
from .calls import commit, held_up, in_child, result, soon, switching_often
from .reading import Asker, Relay, data_of, fill, reader_of, relayed, sockets

LARGE = 1000                    # an oid
SECRET = b'sixteen characters'


@pytest.fixture(scope='module')
def filled() -> Iterator[Cluster]:
    with Cluster(storages=2) as cluster:
        fill(cluster.client())
        for daemon in cluster.storages:
            reader_of(daemon)           # waits until it has started
        yield cluster


@pytest.fixture
def asker(filled: Cluster) -> Iterator[Asker]:
    filled.close_clients()
    yield Asker(filled.client())
    filled.close_clients()


def elsewhere(asker: Asker) -> int:
    """Return an oid that belongs to another storage than oid 0."""
    return next(oid for oid in range(1 << 16) if asker.peer(oid) is not asker.peer(0))


# -- answers --------------------------------------------------------------------------------------
@pytest.mark.parametrize('is_local', [True, False])
@pytest.mark.parametrize('protection', ['none', 'secret', 'tls'])
def test_small_and_large_answers(tmp_path: Path, protection: str, is_local: bool) -> None:
    files: dict[str, dict[str, str]] = {'node': {}, 'client': {}}
    if protection == 'secret':
        (tmp_path / 'secret').write_text('sixteen characters')
        files = dict.fromkeys(files, {'secret_file': str(tmp_path / 'secret')})
    elif protection == 'tls':
        for typed in 'init', 'node node', 'client client':
            assert neoctl.main(['cert', *typed.split(), '--dir', str(tmp_path)]) == 0
        files = {name: {'ca': str(tmp_path / 'ca.crt'), 'cert': str(tmp_path / (name + '.crt')),
                        'key': str(tmp_path / (name + '.key'))} for name in files}
    with Cluster(tls=files['node']) as cluster:
        storage, large = cluster.client(**files['client']), os.urandom(limits.LARGEST_READ // 2)
        fill(storage)
        commit(storage, (p64(LARGE), z64, large))
        asker = Asker(storage)
        peer = asker.peer()
        if not is_local:
            peer.data.readers += ' on another machine' * 10
        assert asker.readers.serves(peer) and asker.connect().reads(1)
        assert (asker.connections()[0]._socket.family == socket.AF_UNIX) == is_local
        answers = asker.readers.ask_all([(peer, asker.request(oid)) for oid in (1, LARGE, 2)])
        assert [it.records[0].data for it in answers] == [data_of(1), large, data_of(2)]
        assert asker.readers.ask(peer, asker.request(LARGE)).records[0].data == large
        assert len(asker.connections()) == 1
        asker.readers.hang_up()         # a prefetch connects without waiting
        asker.session.call(lambda: asker.session.core.cache.clear())
        with calls_of(LoadObject.sent) as ordinary:
            storage.prefetch([p64(1), p64(LARGE)], p64(asker.before))
            assert storage.loadBefore(p64(LARGE), p64(asker.before))[0] == large and not ordinary
        if protection == 'tls' and is_local:
            asker.readers.hang_up()
            peer.data.address = peer.data.address._replace(host='elsewhere.invalid')
            assert not asker.reads()    # the certificate is not for that host


def test_many_requests_for_several_storages(asker: Asker) -> None:
    other = elsewhere(asker)
    oids = [*range(3 * limits.READS_IN_FLIGHT), other]
    expected = [[data_of(oid)] if oid < 24 else [] for oid in oids]
    asker.connect()
    answers = asker.readers.ask_all([(asker.peer(oid), asker.request(oid)) for oid in oids])
    assert [[it.data for it in answer.records] for answer in answers] == expected
    assert len(asker.connections()) == 2 and asker.readers.ask_all([]) == []


def test_a_trail_is_sent_between_requests(asker: Asker) -> None:
    peer, trail = asker.peer(), b''.join([oid.to_bytes(8, 'little') for oid in (0, 5, 3)])
    asker.readers.tell(peer, LeaveTrail(trail))
    assert not asker.connections()      # opening one would mean waiting
    asker.connect().readers.tell(peer, LeaveTrail(trail))
    assert asker.readers.ask(peer, ReadSnapshot(asker.before, None, (), 0)).trail == trail[8:]


def test_the_readers_of_another_storage_are_not_used(asker: Asker, caplog: Any) -> None:
    with relayed(asker.peer().data, asker.peer(elsewhere(asker)).data.readers):
        assert not asker.reads()
        wait_for(lambda: 'another node answers' in caplog.text, 'the client logs the reason')
        assert not asker.readers.serves(asker.peer())


class RelayOf29(Relay):
    """It has the secret, and answers the client with the handshake that does not encrypt."""

    def _relay(self, client: socket.socket) -> None:
        known, nonce = {'node': [SECRET]}, os.urandom(greeting.NONCE)
        theirs = client.recv(greeting.GREETING, socket.MSG_WAITALL).removeprefix(HELLO)
        client.sendall(HELLO + nonce)
        with socket.socket(socket.AF_UNIX) as reader:
            reader.connect('\0' + self._target)
            sessions: dict[socket.socket, Any] = {
                client: handshake_2_9.Session(known, None, nonce, theirs),
                reader: greeting.Session(known, 'node')}
            while not self.stopped.is_set():
                for source in select.select([client, reader], [], [], 0.01)[0]:
                    data = source.recv(4096)
                    if not data:
                        return
                    opened, reply = sessions[source].open(data)
                    source.sendall(reply)
                    sink = reader if source is client else client
                    sink.sendall(sessions[sink].seal(opened))


@pytest.mark.release
def test_a_read_connection_is_encrypted_if_the_ordinary_one_is(tmp_path: Path, caplog: Any) -> None:
    (tmp_path / 'secret').write_bytes(SECRET)
    files = {'secret_file': str(tmp_path / 'secret')}
    with Cluster(tls=files) as cluster:
        fill(cluster.client(**files))
        reader_of(cluster.storages[0])
        asker = Asker(cluster.client(**files))
        with relayed(asker.peer().data, kind=RelayOf29):
            assert not asker.reads()
            wait_for(lambda: 'NEO 2.9 answers' in caplog.text, 'the client logs the reason')


# -- costs ----------------------------------------------------------------------------------------
def test_a_request_takes_two_system_calls_and_few_python_calls(asker: Asker) -> None:
    peer, request = asker.connect().peer(), asker.request()

    def calls() -> tuple[int, list[str]]:
        python, system = [], []

        def profile(frame: FrameType, event: str, function: Any) -> None:
            if event == 'call':
                python.append(frame.f_code.co_name)
            elif event == 'c_call' and function.__name__.startswith(('send', 'recv', 'poll')):
                system.append(function.__name__)
        sys.setprofile(profile)
        try:
            answer = asker.readers.ask(peer, request)
        finally:
            sys.setprofile(None)
        assert answer.records
        return len(python), system
    # On a busy machine, some answers come too late for the first `recv`.
    python, system = min([calls() for _ in range(50)])
    assert python <= 11 and system == ['send', 'recv']


def test_requests_do_not_wait_for_the_core(asker: Asker) -> None:
    asker.connect()
    with held_up(asker.storage), soon(3):
        assert asker.reads()


def test_threads_share_a_bounded_pool_that_shrinks(asker: Asker, monkeypatch: Any) -> None:
    monkeypatch.setattr(limits, 'READ_CONNECTIONS', 3)
    peer = asker.connect().peer()
    oids, before = [oid for oid in range(24) if asker.peer(oid) is peer], sockets()

    def work(number: int) -> int:
        return sum([asker.reads(oids[number % len(oids)], peer) for _ in range(50)])
    with switching_often(), ThreadPoolExecutor(20) as pool:
        assert sum(pool.map(work, range(20))) >= 50
    assert len(sockets() - before) <= 2 and asker.readers.serves(peer)
    monkeypatch.setattr(limits, 'READ_IDLE', -limits.READ_PATIENCE)
    wait_for(lambda: sockets() < before, 'idle connections are closed')
    monkeypatch.undo()
    assert asker.reads()


def test_closing_the_storage_leaves_no_socket(filled: Cluster) -> None:
    filled.close_clients()
    before = sockets()
    asker = Asker(filled.client()).connect()
    peer = asker.peer()
    asker.storage.close()
    assert sockets() <= before and not asker.reads(0, peer) and sockets() <= before


# -- forks and interrupts -------------------------------------------------------------------------
@pytest.mark.parametrize('make_child', [os.fork, fork], ids=['python', 'c'])
def test_a_child_leaves_the_connections_of_its_parent_alone(
        asker: Asker, make_child: Callable[[], int]) -> None:
    peer, (connection,) = asker.connect().peer(), asker.connections()
    inherited = os.readlink('/proc/self/fd/%d' % connection._socket.fileno())

    def work() -> tuple[bool, ...]:
        asker.readers.tell(peer, LeaveTrail(b''))
        found = asker.reads(0, peer), Asker(asker.storage).connect().reads(), inherited in sockets()
        asker.storage.close()
        return found
    assert result(*in_child(work, make_child)) == repr((False, True, False))
    assert asker.reads() and asker.connections() == [connection]


def is_ours(code: Any) -> bool:
    return bool(code.co_filename.endswith(('/session/read_connections.py', '/threads/blocking.py')))


@pytest.mark.parametrize('error', [KeyboardInterrupt, TimeoutError, None])
def test_an_interrupt_at_any_line_costs_a_connection_at_most(asker: Asker, error: Any) -> None:
    """Without an error, the handler reads too.  TimeoutError is an OSError, but not ours."""
    peer = asker.connect().peer()
    first, second = [oid for oid in range(24) if asker.peer(oid) is peer][:2]
    expected = [] if error is None else [error]
    collect_garbage()                   # what earlier tests have left would close, and warn
    number, struck, before = 0, [''], sockets()

    def handler() -> None:
        if error is not None:
            raise error
        assert asker.reads(second, peer)

    def work() -> None:
        assert asker.reads(first, peer)
        asker.readers.tell(peer, LeaveTrail(b''))
        answers = asker.readers.ask_all([(peer, asker.request(it)) for it in (first, second)])
        assert [it.records[0].oid for it in answers] == [first, second]

    with warnings.catch_warnings(record=True) as caught:
        warnings.simplefilter('always', ResourceWarning)
        while struck:
            number += 1
            asker.readers.hang_up()     # so that it is also interrupted while it connects
            with before_line(number, is_ours, handler) as struck, suppress(*expected):
                work()
                assert error is None or not struck, struck
            assert asker.reads(second, peer) and asker.readers.serves(peer), struck
        collect_garbage()
    assert number > 200 and not caught
    assert len(sockets() - before) == len(asker.connections()) == 1
    assert asker.storage._access.current() is asker.session
