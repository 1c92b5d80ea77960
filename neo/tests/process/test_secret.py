"""A running cluster with a shared secret: encryption, rotation, certificates, and upgrades."""
import os
import socket
import threading
from collections.abc import Iterator
from contextlib import ExitStack, closing, contextmanager, suppress
from pathlib import Path
from typing import Any

import pytest
import ZODB

from neo.client.exception import ClusterRefused
from neo.cluster.monitoring import health
from neo.cluster.monitoring.summary import Security, summary
from neo.cluster.table.cluster_version import TOO_OLD
from neo.scripts import neoctl

from ..advice import advised
from ..commands import run_command
from ..daemons import Cluster, wait_for
from ..former import Releases
from .copies import wait_complete
from .test_hand_over import committing, get_on

NODE, NEW_NODE = 'node: of the nodes, last year', 'node: of the nodes, this year'
CLIENT, NEW_CLIENT = 'client: of applications, last year', 'client: of applications, this year'
APPLICATION = '''
import sys, time, ZODB
from neo.client.Storage import Storage

def main():
    masters, name, secret_file = sys.argv[1:]
    db = ZODB.DB(Storage(masters, name, secret_file=secret_file, cache_size=0))
    with db.transaction() as connection:
        connection.root()['own'] = connection.root().__class__()
    while True:
        db.cacheMinimize()
        with db.transaction() as connection:
            connection.root()['own']['time'] = time.time()
        print('has committed', flush=True)
        time.sleep(.02)
'''


def save(path: Path, *lines: str) -> str:
    """Replace the file at once, as Kubernetes does."""
    new = path.with_suffix('.new')
    new.write_text(''.join(line + '\n' for line in lines))
    new.replace(path)
    return str(path)


def security(cluster: Cluster) -> Any:
    return summary(cluster.describe())['security']


def restart(cluster: Cluster, daemon: Any, threads: list[Any]) -> None:
    assert daemon.stop() == 0, daemon.log()
    daemon.start()
    wait_complete(cluster)
    get_on(threads)


@contextmanager
def router(address: tuple[str, int], target: tuple[str, int]) -> Iterator[bytearray]:
    """Forward connections, and collect the bytes that pass."""
    seen = bytearray()

    def pump(source: socket.socket, sink: socket.socket) -> None:
        with suppress(OSError):
            while data := source.recv(65536):
                seen.extend(data)
                sink.sendall(data)
        with suppress(OSError):
            sink.shutdown(socket.SHUT_RDWR)

    def accept() -> None:
        with suppress(OSError):
            while True:
                near = sockets.enter_context(listener.accept()[0])
                far = sockets.enter_context(socket.create_connection(target))
                for ends in (near, far), (far, near):
                    threading.Thread(target=pump, args=ends, daemon=True).start()

    with ExitStack() as sockets, socket.create_server(address) as listener:
        thread = threading.Thread(target=accept)
        thread.start()
        try:
            yield seen
        finally:
            listener.shutdown(socket.SHUT_RDWR)
            thread.join()


@pytest.mark.release
def test_a_router_reads_nothing(tmp_path: Path) -> None:
    files = {'secret_file': save(tmp_path / 'nodes', NODE)}
    text = b'the salary is 5,200'
    with Cluster(admin=True, tls=files, start=False) as cluster:
        port = cluster.here.port()
        cluster.storages[0].arguments += ['--bind', port, '--advertise', '127.0.0.42']
        with router(('127.0.0.42', port.number), (port.host, port.number)) as seen:
            cluster.start()
            with closing(ZODB.DB(cluster.client(**files, compress=False))) as db:
                with db.transaction() as connection:
                    connection.root.text = text + os.urandom(50_000)
            assert len(seen) > 50_000 and text not in seen


def test_the_secrets_are_rotated_under_load(tmp_path: Path) -> None:
    nodes, ours = tmp_path / 'nodes', tmp_path / 'ours'
    with Cluster(tls={'secret_file': save(nodes, NODE, CLIENT)}) as cluster:
        db = ZODB.DB(cluster.client(secret_file=save(ours, CLIENT)))
        with closing(db), committing(db) as threads:
            def step(of_nodes: list[str], of_application: str) -> None:
                save(nodes, *of_nodes)
                with closing(ZODB.DB(cluster.client(secret_file=save(ours, of_application)))):
                    get_on(threads)

            step([NODE, NEW_NODE, CLIENT, NEW_CLIENT], CLIENT)
            step([NEW_NODE, NODE, NEW_CLIENT, CLIENT], NEW_CLIENT)
            step([NEW_NODE, NEW_CLIENT], NEW_CLIENT)
        with pytest.raises(ClusterRefused, match='a different secret'):
            cluster.client(secret_file=save(ours, CLIENT))


@pytest.mark.release
def test_each_node_restarts_in_the_middle_of_each_step_of_a_rotation(tmp_path: Path) -> None:
    """So nodes whose files are one step apart connect to each other."""
    ours = tmp_path / 'ours'
    files = {'secret_file': save(tmp_path / 'operator', NODE)}
    with Cluster(storages=2, replicas=1, masters=3, admin=True, tls=files, start=False) as cluster:
        for daemon in cluster.daemons:
            daemon.arguments += ['--secret-file', save(tmp_path / daemon.name, NODE, CLIENT)]
        cluster.start()
        wait_complete(cluster)
        db = ZODB.DB(cluster.client(secret_file=save(ours, CLIENT)))
        with closing(db), committing(db) as threads:
            def step(*lines: str) -> None:
                for daemon in cluster.daemons:
                    save(tmp_path / daemon.name, *lines)
                    restart(cluster, daemon, threads)

            step(NODE, NEW_NODE, CLIENT, NEW_CLIENT)
            save(ours, NEW_CLIENT)
            save(tmp_path / 'operator', NEW_NODE)
            step(NEW_NODE, NODE, NEW_CLIENT, CLIENT)
            step(NEW_NODE, NEW_CLIENT)
        for line in NODE, CLIENT:
            with pytest.raises(ClusterRefused, match='a different secret'):
                cluster.client(secret_file=save(tmp_path / 'old', line))


@pytest.mark.release
def test_from_a_secret_to_certificates_and_back(tmp_path: Path) -> None:
    for typed in 'init', 'node node', 'client zope':
        assert neoctl.main(['cert', *typed.split(), '--dir', str(tmp_path)]) == 0
    certified, our_certificate = [
        {'ca': str(tmp_path / 'ca.crt'), 'cert': str(tmp_path / (name + '.crt')),
         'key': str(tmp_path / (name + '.key'))} for name in ('node', 'zope')]
    secret = {'secret_file': save(tmp_path / 'nodes', NODE, CLIENT)}
    our_secret = {'secret_file': save(tmp_path / 'ours', CLIENT)}
    with Cluster(storages=2, replicas=1, masters=3, admin=True, start=False) as cluster:
        plain = {daemon: list(daemon.arguments) for daemon in cluster.daemons}

        def configure(daemon: Any, settings: dict[str, str]) -> None:
            daemon.arguments = plain[daemon] + [
                '--%s=%s' % (key.replace('_', '-'), value) for key, value in settings.items()]

        def change(application: dict[str, str], **settings: str) -> Any:
            """Restart each node under load.  Return the summary's line."""
            with closing(ZODB.DB(cluster.client(**application))) as db, committing(db) as threads:
                for daemon in cluster.daemons:
                    configure(daemon, settings)
                    restart(cluster, daemon, threads)
                return security(cluster)

        for daemon in cluster.daemons:
            configure(daemon, secret)
        cluster.tls = secret
        cluster.start()
        wait_complete(cluster)
        assert 'set NEO_TLS=connect' in change(our_secret, **secret, **certified, tls='accept')
        with pytest.raises(ClusterRefused, match='the other side uses a secret'):
            cluster.client()
        assert 'give certificates to C' in change(our_secret, **secret, **certified, tls='connect')
        cluster.tls = certified
        assert change(our_certificate, **certified) == 'TLS'
        with pytest.raises(ClusterRefused, match='the other side uses certificates'):
            cluster.client(**our_secret)

        change(our_certificate, **secret, **certified, tls='connect')
        cluster.tls = secret
        change(our_secret, **secret, **certified, tls='accept')
        assert change(our_secret, **secret) == 'TLS with a shared secret'
        with pytest.raises(ClusterRefused, match='the other side uses a secret'):
            cluster.client(**our_certificate)


@pytest.mark.release
def test_a_backend_moves_a_site_in_and_out_with_the_secret_of_a_client(tmp_path: Path) -> None:
    with closing(ZODB.DB(str(tmp_path / 'old.fs'))) as db, db.transaction() as connection:
        connection.root.text = 'moved'
    with Cluster(tls={'secret_file': save(tmp_path / 'nodes', NODE, CLIENT)}) as cluster:
        options = '-c', cluster.name, '--secret-file', save(tmp_path / 'ours', CLIENT)
        for source, destination in [(tmp_path / 'old.fs', cluster.masters),
                                    (cluster.masters, tmp_path / 'new.fs')]:
            done = run_command('neomigrate', '-s', source, '-d', destination, *options)
            assert done.returncode == 0, done.stderr
    with closing(ZODB.DB(str(tmp_path / 'new.fs'))) as db, db.transaction() as connection:
        assert connection.root.text == 'moved'


@pytest.mark.release
def test_an_upgrade_from_2_9_and_back_and_its_end(tmp_path: Path) -> None:
    releases = Releases()
    nodes, ours = save(tmp_path / 'nodes', NODE, CLIENT), save(tmp_path / 'ours', CLIENT)
    with Cluster(storages=2, replicas=1, masters=3, admin=True, spawn=releases,
                 tls={'secret_file': nodes}) as cluster:
        def start_old_application(name: str) -> Any:
            return cluster.process(name, 'application', cluster.masters, cluster.name, ours)

        def change_release(is_upgrade: bool) -> None:
            for daemon in cluster.daemons:
                if is_upgrade:
                    releases.upgraded.add(daemon.name)
                else:
                    releases.upgraded.remove(daemon.name)
                restart(cluster, daemon, threads)
                cluster.wait_log(old, 'has committed', old.log().count('has committed') + 2)

        def old_ctl() -> Any:
            return cluster.ctl('print', 'cluster', '--secret-file', nodes)[0]

        def finalize() -> bool:
            return not run_command('neoctl', '-a', cluster.admin_port, '--secret-file', nodes,
                                   *command, '-y').returncode

        wait_complete(cluster)
        (cluster.directory / 'application.py').write_text(APPLICATION)
        old = start_old_application('old')
        cluster.wait_log(old, 'has committed')
        db = ZODB.DB(cluster.client(secret_file=ours))
        with closing(db), committing(db) as threads:
            change_release(is_upgrade=True)
            change_release(is_upgrade=False)
            change_release(is_upgrade=True)
            assert security(cluster) == Security.OLD_HANDSHAKE.value
            assert old_ctl() == 'RUNNING'
            assert 'encryption' not in health.check(cluster.describe())[1]
            assert 'cannot use the readers' not in old.log()
            old.kill()
            wait_for(lambda: 'without encryption' in health.check(cluster.describe())[1],
                     'the warning', interval=.1)
            advice = ' '.join(health.advice(cluster.describe()))
            command = advised(advice, 'Once you need no downgrade, run `neoctl finalize`')
            wait_for(finalize, 'the upgrade is finalized', interval=.5)
            get_on(threads)
        assert security(cluster) == Security.SECRET.value
        assert 'encryption' not in health.check(cluster.describe())[1]
        assert TOO_OLD in old_ctl()
        refused = start_old_application('refused')
        assert refused.wait() and TOO_OLD in refused.log()
