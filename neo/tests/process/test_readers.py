"""The reader processes of real storages, over raw read connections."""
import os
import re
import signal
import socket
import time
from collections.abc import Iterator
from contextlib import closing, contextmanager, suppress
from pathlib import Path
from typing import Any
from urllib.request import urlopen

import pytest
from ZODB.utils import p64, u64, z64

from ...protocol import limits
from ...protocol.errors import ProtocolError
from ...protocol.packets import ReadSnapshot
from ...protocol.versions import READ
from ...runtime.network.connection import ConnectionLost
from ...runtime.security.protection import protection
from ...runtime.threads.blocking import BlockingConnection, NoAnswer
from ...scripts import neoctl, neostorage
from ..daemons import DEADLINE, Cluster, wait_for
from ..zodb.calls import commit, retried
from .test_tls import files

ENDED = ConnectionLost, OSError


class Site:
    """A cluster with the objects 0 to 3, and a client whose identity the read connections use."""

    def __init__(self, cluster: Cluster, **files: str) -> None:
        self.cluster, self.daemon, self.secured = cluster, cluster.storages[0], protection(**files)
        self.client = cluster.client(**files)
        self.before = u64(commit(self.client, *[(p64(oid), z64, b'data') for oid in range(4)])) + 1
        self.opened: list[BlockingConnection] = []

    @property
    def core(self) -> Any:
        return self.client._access.core

    def links(self) -> list[Any]:
        return [link for link in self.core.links._links.values() if link.peer is not None]

    @property
    def link(self) -> Any:
        port = int(self.daemon.address.rpartition(':')[2])
        return wait_for(lambda: [it for it in self.links() if it.address[1] == port], 'a link')[0]

    def connect(self, local: bool = False, hello: Any = None) -> BlockingConnection:
        connection = BlockingConnection(time.monotonic() + DEADLINE)
        self.opened.append(connection)
        if local:
            connection.connect(socket.AF_UNIX, '\0' + self.link.readers)
        else:
            connection.connect(socket.AF_INET, tuple(self.link.address))
        session = self.secured and self.secured.session('127.0.0.1')
        for writing in connection.handshake(b'' if local else READ, session,
                                            hello or self.core.identification()):
            assert connection.wait(writing)
        return connection

    def read(self, connection: BlockingConnection) -> list[int]:
        request = ReadSnapshot(self.before, 0, (1, 2, 3), None)
        connection.send(request)
        return sorted([found.oid for found in connection.receive(request).records])

    def wait_closed(self, connection: BlockingConnection) -> None:
        with pytest.raises(ENDED) as caught:
            connection.receive(ReadSnapshot)
        assert caught.type is not NoAnswer

    def readers(self, count: int = 1) -> list[int]:
        """Return the pids of all readers so far, once there are that many."""
        self.cluster.wait_log(self.daemon, 'has started as process', count)
        return [int(pid) for pid in re.findall(r'as process (\d+)', self.daemon.log())]


@contextmanager
def site_with(*arguments: str, client: Any = None, **options: Any) -> Iterator[Site]:
    with Cluster(start=False, **options) as cluster:
        for storage in cluster.storages:
            storage.arguments += arguments
        cluster.start()
        site = Site(cluster, **client or {})
        try:
            yield site
        finally:
            for connection in site.opened:
                connection.close()


def status(pid: int) -> list[str]:
    """Return the state, the parent's pid and so on."""
    try:
        return Path('/proc/%d/stat' % pid).read_text().rpartition(')')[2].split()
    except OSError:
        return ['Z']


def wait_gone(*pids: int) -> None:
    wait_for(lambda: all(status(pid)[0] == 'Z' for pid in pids), 'the processes have exited')


def files_of(pid: int) -> set[str]:
    files = set()
    for it in Path('/proc/%d/fd' % pid).iterdir():
        if int(it.name) > 2:
            with suppress(FileNotFoundError):   # it has just been closed
                files.add(os.readlink(it))
    return files


ALL = [0, 1, 2, 3]


@pytest.mark.parametrize('mysql', [(), (1,)], ids=['SQLite', 'MySQL'])
def test_reads_are_answered_while_the_storage_is_stopped(mysql: Any) -> None:
    with site_with(mysql=mysql) as site:
        connections = site.connect(), site.connect(local=True)
        site.daemon.signal(signal.SIGSTOP)
        wait_for(lambda: status(site.daemon.pid)[0] == 'T', 'the storage is stopped')
        assert [site.read(it) for it in connections] == [ALL, ALL]
        site.daemon.signal(signal.SIGCONT)


@pytest.mark.parametrize('stage', ['accept', 'connect', 'only'])
def test_tls(tmp_path: Path, stage: str) -> None:
    for typed in 'init', 'node node', 'client report --read-only', 'client zope':
        assert neoctl.main(['cert', *typed.split(), '--dir', str(tmp_path)]) == 0
    with site_with(tls={**files(tmp_path, 'node'), 'tls': stage},
                   client=files(tmp_path, 'zope')) as site:
        site.secured = protection(**files(tmp_path, 'report'))
        for local in False, True:
            assert site.read(site.connect(local)) == ALL
        site.secured = None
        for local in False, True:
            if stage == 'only':
                with pytest.raises(ProtocolError, match='uses TLS'):
                    site.connect(local)
            else:
                assert site.read(site.connect(local)) == ALL


def test_a_secret_and_its_renewal(tmp_path: Path) -> None:
    own, old, new = [tmp_path / name for name in ('own', 'old', 'new')]
    for path, text in (own, 'a' * 16), (old, 'a' * 16), (new, 'b' * 16):
        path.write_text(text)
    with site_with(tls={'secret_file': own}, client={'secret_file': str(old)}) as site:
        for local in False, True:
            assert site.read(site.connect(local)) == ALL
        for secured in None, protection(secret_file=str(new)):
            site.secured = secured
            for local in False, True:
                with pytest.raises(ProtocolError, match='secret'):
                    site.connect(local)
        site.cluster.wait_log(site.daemon, 'reader 1: a connection')
        own.write_text('b' * 16)
        site.daemon.signal(signal.SIGHUP)
        assert site.read(site.connect()) == ALL


def test_connections_end_with_their_client_and_with_the_term() -> None:
    with site_with() as site:
        other = site.cluster.client()
        other.load(z64)
        hello = other._access.core.identification()
        ours, theirs = site.connect(), site.connect(hello=hello)
        other.close()
        site.wait_closed(theirs)
        with pytest.raises(ProtocolError, match='not connected to the storage'):
            site.connect(hello=hello)
        assert site.read(ours) == ALL
        hello = site.core.identification()
        site.cluster.master.kill()
        site.wait_closed(ours)
        site.cluster.start()
        retried(commit, site.client, (p64(9), z64, b'data'))
        with pytest.raises(ProtocolError, match='not in term'):
            site.connect(hello=hello)
        assert site.read(site.connect()) == ALL and len(site.readers()) == 1


def test_a_partition_that_has_moved_is_omitted() -> None:
    with site_with(storages=2, replicas=1, admin=True) as site:
        connection = site.connect()
        assert site.read(connection) == ALL
        site.cluster.wait_running()
        for order in ('set', 'replicas', '0'), ('drain', site.link.id):
            assert site.cluster.ctl(*order)[1] == 0
        wait_for(lambda: site.read(connection) == [], 'the partitions are withdrawn')


def test_a_killed_reader_is_replaced() -> None:
    with site_with('--http', '127.0.0.1:0') as site:
        connection = site.connect()
        for count, delay in (1, '0.1'), (2, '0.2'):
            os.kill(site.readers(count)[-1], signal.SIGKILL)
            site.wait_closed(connection)
            assert site.client.load(p64(count))[0] == b'data'
            site.cluster.wait_log(site.daemon, 'has exited: it will be replaced in %s s' % delay)
            site.readers(count + 1)
            connection = site.connect()
            assert site.read(connection) == ALL
        with closing(urlopen(re.findall(r'http://\S+', site.daemon.log())[0])) as page:
            assert b'\nneo_storage_readers 1\n' in page.read()


def main() -> int:
    """Run a storage that has little patience with its readers."""
    limits.READER_PING = limits.READER_DELAY_MAX = .3
    limits.READER_FAILURES = 1
    return neostorage.main()


def test_a_stopped_reader_is_replaced() -> None:
    with Cluster(start=False) as cluster:
        cluster.storages[0].module = __name__
        cluster.start()
        site = Site(cluster)
        pid = site.readers()[-1]
        os.kill(pid, signal.SIGSTOP)
        cluster.wait_log(site.daemon, 'reader 1 has not answered')
        wait_gone(pid)
        site.readers(2)
        cluster.wait_log(site.daemon, 'resolved: readers')
        with closing(site.connect()) as connection:
            assert site.read(connection) == ALL


def test_connections_are_spread_and_signals_are_left_to_the_storage() -> None:
    with site_with('--readers', '3') as site:
        pids = site.readers(3)
        launcher = int(status(pids[0])[1])
        connections = [site.connect() for _ in pids]
        # A reader may answer before the storage has closed its own descriptor.
        wait_for(lambda: not any(name.startswith('socket:') for pid in (launcher, *pids)
                                 for name in files_of(pid) & files_of(site.daemon.pid)),
                 'the storage to share no socket with its children')
        for pid in launcher, *pids:
            for number in signal.SIGINT, signal.SIGTERM, signal.SIGHUP, signal.SIGUSR1:
                os.kill(pid, number)
        assert [site.read(it) for it in connections] == [ALL] * 3
        os.kill(pids[0], signal.SIGKILL)
        wait_gone(pids[0])
        served = 0
        for connection in connections:
            with suppress(*ENDED):
                served += site.read(connection) == ALL
        assert served == 2


@pytest.mark.parametrize('number', [signal.SIGKILL, signal.SIGTERM])
def test_readers_end_with_the_storage(number: int) -> None:
    with site_with(mysql=()) as site:
        pid, = site.readers()
        launcher = int(status(pid)[1])
        assert site.read(site.connect()) == ALL
        os.kill(pid, signal.SIGSTOP)
        site.daemon.signal(number)
        if site.daemon.wait() == 0:     # the file is all that has to be copied
            assert not Path('%s-wal' % site.cluster.databases[0]).exists()
        wait_gone(pid, launcher)
        assert 'reader 1 has exited' not in site.daemon.log()


def test_the_storage_serves_without_its_launcher() -> None:
    with site_with(admin=True) as site:
        pid, = site.readers()
        os.kill(int(status(pid)[1]), signal.SIGKILL)
        site.cluster.wait_log(site.daemon, 'the launcher of the reader processes has exited')
        wait_for(lambda: any('launcher' in it.condition for it in site.cluster.describe().nodes),
                 'monitoring to warn')
        wait_gone(pid)
        for local in False, True:
            with pytest.raises(ENDED):
                site.connect(local)
        assert site.cluster.client().load(z64)[0] == b'data' and site.daemon.stop() == 0


@pytest.mark.parametrize('without', ['readers', 'WAL'])
def test_a_storage_without_readers(tmp_path: Path, without: str) -> None:
    arguments = ['--readers', '0'] if without == 'readers' else [
        '--database', 'file:%s/db?journal_mode=DELETE' % tmp_path]
    with site_with(*arguments, mysql=()) as site:
        assert site.cluster.client().load(z64)[0] == b'data' and site.link.readers is None
        assert ('does not support readers' in site.daemon.log()) == (without == 'WAL')
        parent = [str(site.daemon.pid)]
        assert not [it for it in os.listdir('/proc')
                    if it.isdecimal() and status(int(it))[1:2] == parent]
