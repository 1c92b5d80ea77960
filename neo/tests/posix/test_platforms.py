"""What works without Linux, and what the rest says."""
import subprocess
import sys
from pathlib import Path

import pytest

from neo.scripts.neosimple import files, make_certificates

from ..buckets import use_bucket
from ..daemons import Cluster
from ..forkserver import ROOT
from ..needs import need_package, need_root
from ..zodb.reading import reader_of

COMMAND = 'from neo.scripts.start import run; sys.exit(run(%r))'
WITHOUT_DESCRIPTORS = '''
import gevent.monkey
gevent.monkey.patch_all()
import resource, socket
from neo.runtime.portable_poller import IN, PortablePoller
poller = PortablePoller()
ours, theirs = socket.socketpair()
poller.register(ours, IN)
gevent.sleep(0)
resource.setrlimit(resource.RLIMIT_NOFILE, (3, 3))
gevent.spawn(theirs.send, b'x')
assert poller.poll(None, 1) == [(ours.fileno(), IN)]
'''


def certificates(directory: Path) -> tuple[dict[str, str], dict[str, str]]:
    """Return the TLS options of the nodes, and those of an operator."""
    make_certificates(directory / 'tls', ['node', 'operator'])
    return files(directory / 'tls', 'node'), files(directory / 'tls', 'operator')


def python(*arguments: object) -> subprocess.CompletedProcess[str]:
    return subprocess.run([sys.executable, *map(str, arguments)], cwd=ROOT, capture_output=True,
                          text=True, timeout=120)


def run_stripped(*arguments: object) -> None:
    done = python('-m', 'neo.tests.posix.interpreter', *arguments)
    assert done.returncode == 0 and 'Traceback' not in done.stderr, done.stderr


def test_the_client_and_the_tools(tmp_path: Path) -> None:
    need_root()
    node, operator = certificates(tmp_path)
    with Cluster(admin=True, tls=node) as cluster:
        run_stripped('neo.tests.posix.laptop', cluster.masters, cluster.admin_port,
                     *operator.values())


@pytest.mark.release
@pytest.mark.parametrize('order', ['first', 'after'])
@pytest.mark.parametrize('library', ['gevent', 'eventlet'])
def test_greenlets(library: str, order: str) -> None:
    need_root()
    need_package(library)
    with Cluster() as cluster:
        if order == 'first':
            use_bucket(cluster)
        run_stripped('neo.tests.applications.greenlets', cluster.masters, cluster.name, library,
                     order, reader_of(cluster.storages[0]))


@pytest.mark.release
def test_a_greenlet_waits_although_descriptors_have_run_out() -> None:
    need_package('gevent')
    done = python('-c', WITHOUT_DESCRIPTORS)
    assert done.returncode == 0, done.stderr


def refusal(platform: str, code: str, *arguments: object) -> list[str]:
    prepare = 'import sys, sysconfig; sysconfig.get_config_vars()'      # as in interpreter.py
    done = python('-c', '%s; sys.platform = %r; %s' % (prepare, platform, code), *arguments)
    assert done.returncode
    return done.stderr.splitlines()


@pytest.mark.parametrize('command', ['neomaster', 'neostorage', 'neoadmin', 'neosimple'])
def test_daemons_need_linux(command: str) -> None:
    line, = refusal('darwin', COMMAND % command, '--help')
    assert line.startswith(command + ' needs Linux')


@pytest.mark.long
def test_installing_needs_linux(tmp_path: Path) -> None:
    line, = refusal('posix', COMMAND % 'neoctl', 'install', tmp_path / 'bundle')
    assert 'install needs Linux' in line


def test_windows() -> None:
    line, = refusal('win32', COMMAND % 'neoctl', '--help')
    assert 'use WSL' in line
    assert 'use WSL' in refusal('win32', 'import neo.client.Storage')[-1]
