"""What the programs do if their output cannot be written.  They run in real interpreters, because
Python's own flush at exit can change the status."""
import os
import pty
import signal
import subprocess
import sys
from collections.abc import Iterator
from contextlib import closing, contextmanager
from pathlib import Path

import pytest
import ZODB

from ..daemons import Cluster, wait_for
from ..forkserver import ROOT
from ..needs import need

FULL, CLOSED, HUNG_UP = 'full disk', 'closed pipe', 'hung-up terminal'
OTHER_PROGRAMS = 'neomigrate', 'neobackup', 'neosimple', 'neomaster', 'neostorage', 'neoadmin'
# It says whether the question was accepted through its status.
ASKING = '''import sys
from neo.cli.confirmation import confirmed
from neo.runtime.system.output import program
def main():
    print('all is lost', file=sys.stderr)
    return 0 if confirmed('Continue?') else 5
sys.exit(program('asking')(main)())'''

pytestmark = pytest.mark.long


@pytest.fixture(autouse=True)
def buffered(monkeypatch):
    monkeypatch.delenv('PYTHONUNBUFFERED', raising=False)


@contextmanager
def failing(how: str) -> Iterator[int]:
    """Yield a descriptor to which every write fails."""
    if how == FULL:
        need('/dev/full', os.path.exists('/dev/full'))
        descriptor = os.open('/dev/full', os.O_WRONLY)
    else:
        other_end, descriptor = os.pipe() if how == CLOSED else pty.openpty()
        os.close(other_end)
    with open(descriptor, 'wb'):
        yield descriptor


def command(name: str, *arguments: object) -> list[str]:
    return [sys.executable, os.path.join(ROOT, name), *map(str, arguments)]


def run(words: list[str], how: str, streams: str = 'stdout stderr', typed: str = ''):
    with failing(how) as descriptor:
        redirected = {'stdout': subprocess.PIPE, 'stderr': subprocess.PIPE}
        redirected.update(dict.fromkeys(streams.split(), descriptor))
        return subprocess.run(words, input=typed, text=True, timeout=60, cwd=ROOT, **redirected)


def commit(database: object) -> bytes:
    with closing(ZODB.DB(database)) as db:
        with db.transaction() as connection:
            connection.root.changed = True
        return db.lastTransaction()


@pytest.fixture(scope='module')
def cluster() -> Iterator[Cluster]:
    with Cluster(admin=True) as cluster:
        commit(cluster.client())
        yield cluster


def neoctl(cluster: Cluster, *arguments: str) -> list[str]:
    return command('neoctl', '-a', cluster.admin.address, *arguments)


@pytest.mark.parametrize('name', [
    'neoctl', *[pytest.param(name, marks=pytest.mark.release) for name in OTHER_PROGRAMS]])
def test_lost_help_is_a_failure(name):
    done = run(command(name, '--help'), FULL, 'stdout')
    assert done.returncode == 1
    assert done.stderr == '%s: cannot write to stdout: No space left on device\n' % name


def test_a_usage_error_keeps_its_status():
    assert run(command('neoctl', 'nonsense'), FULL).returncode == 2


def test_a_valid_configuration_stays_valid():
    words = command('neomaster', '-c', 'test', '-m', '127.0.0.1:10000', '--check-config')
    assert run(words, CLOSED).returncode == 0


def test_a_query_fails_and_a_check_keeps_its_answer(cluster):
    done = run(neoctl(cluster, 'print', 'node', '--json'), FULL, 'stdout')
    assert done.returncode == 1 and 'cannot write to stdout' in done.stderr
    check = 'print', 'summary', '--check'
    expected = run(neoctl(cluster, *check), FULL, streams='').returncode
    assert run(neoctl(cluster, *check), FULL).returncode == expected


@pytest.mark.parametrize('how', [CLOSED, pytest.param(HUNG_UP, marks=pytest.mark.release)])
def test_watch_ends_without_a_traceback(cluster, how):
    done = run(neoctl(cluster, 'watch'), how, 'stdout')
    assert done.returncode == 1
    assert done.stderr == ('' if how == CLOSED else
                           'neoctl: cannot write to stdout: Input/output error\n')


def test_a_change_succeeds(cluster):
    assert run(neoctl(cluster, 'set', 'pack-gc', 'false'), HUNG_UP).returncode == 0


def test_a_countdown_that_is_not_shown_cancels(cluster):
    assert run(neoctl(cluster, 'truncate', '0x0'), FULL, 'stderr').returncode == 1
    assert list(cluster.client().iterator())


@pytest.mark.parametrize('streams, status', [('', 0), ('stdout', 5), ('stderr', 5)])
def test_a_question_that_is_not_shown_is_declined(streams, status):
    assert run([sys.executable, '-c', ASKING], FULL, streams, 'yes\n').returncode == status


@pytest.mark.release
def test_a_backup_succeeds_and_its_lost_list_fails(cluster, tmp_path: Path):
    backup = command('neobackup', tmp_path / 'backup')
    assert run([*backup, '-m', cluster.masters, '-c', cluster.name], FULL).returncode == 0
    assert run([*backup, '--check'], FULL).returncode == 0
    assert run([*backup, '--list'], FULL).returncode == 1
    assert run([*backup, '--list'], CLOSED, 'stdout').stderr == ''


@pytest.mark.release
def test_ctrl_c_completes_a_migration_whose_tee_has_ended(tmp_path: Path):
    path = str(tmp_path / 'Data.fs')
    last = commit(path)
    with Cluster() as cluster, failing(CLOSED) as pipe:
        words = command('neomigrate', '--follow', '-s', path, '-d', cluster.masters,
                        '-c', cluster.name)
        storage = cluster.client()

        def has_last() -> bool:
            storage.sync()
            return storage.lastTransaction() == last
        with subprocess.Popen(words, stdout=pipe, stderr=pipe) as migration:
            try:
                wait_for(has_last, 'the copy')
                last = commit(path)     # only the following phase copies this one
                wait_for(has_last, 'the next commit')
                migration.send_signal(signal.SIGINT)
                assert migration.wait(60) == 0
            finally:
                migration.kill()
