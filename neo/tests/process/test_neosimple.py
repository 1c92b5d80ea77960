"""neosimple: what it starts it stops, however it ends."""
import os
import re
import signal
import socket
import subprocess
import sys
from concurrent.futures import ThreadPoolExecutor
from contextlib import closing, suppress

import pytest
import ZODB
from ZODB.POSException import ConflictError

from ...client.Storage import Storage
from ...local.cluster import LocalCluster
from ...local.ports import preferred
from ...scripts import neosimple
from ..commands import run_command
from ..daemons import wait_for
from ..forkserver import Fork
from .test_daemons import ROOT, TIMEOUT, command, environment

CHILD = re.compile(r'neo\.local\.child')


def children_in(directory):
    """Pids of daemons that work in `directory`, and of their readers."""
    found = []
    for pid in filter(str.isdecimal, os.listdir('/proc')):
        try:
            with open('/proc/%s/cmdline' % pid, 'rb') as file:
                line = file.read().replace(b'\0', b' ').decode(errors='replace')
            folder = os.readlink('/proc/%s/cwd' % pid)
        except OSError:
            continue
        if CHILD.search(line) and folder.startswith(str(directory)):
            found.append(int(pid))
    return found


def run(*arguments):
    return run_command('neosimple', *arguments, cwd=ROOT)


@pytest.fixture
def simple(tmp_path):
    process = subprocess.Popen(
        command('neosimple', '--dir', tmp_path / 'd', '--storages', 1), stdout=subprocess.PIPE,
        stderr=subprocess.PIPE, text=True, env=environment())
    try:
        lines = []
        while not (lines and lines[-1].startswith('Ctrl-C')):
            lines.append(process.stdout.readline())
            assert lines[-1], process.stderr.read()
        process.said = ''.join(lines)
        yield process
    finally:
        process.kill()
        process.communicate()
        wait_for(lambda: not children_in(tmp_path), 'no child is left')


def pasted(line, given=''):
    """What a shell says to it, somewhere else and without what made it work here."""
    bare = {name: value for name, value in os.environ.items() if name != 'PYTHONPATH'}
    return subprocess.run(line, shell=True, cwd='/', env=bare, input=given, text=True,
                          capture_output=True, timeout=TIMEOUT)


def test_what_it_says_works_and_it_ends_with_the_cluster(simple):
    assert '1 master, 1 storage with 0 replicas, 1 admin' in simple.said
    assert re.search(r'Storage\(master_nodes="127\.0\.0\.1:\d+", name="test"\)', simple.said)
    assert re.search(r'neoctl -a 127\.0\.0\.1:\d+ print summary', simple.said)
    lines = [line.strip() for line in simple.said.splitlines() if line.startswith('    ')]
    python, neoctl = lines
    done = pasted(python, 'root["x"] = 1; transaction.commit(); print(root["x"])\n')
    assert done.stdout == '1\n', done.stderr
    done = pasted(neoctl)
    assert (done.returncode, done.stderr) == (0, '') and 'RUNNING' in done.stdout

    assert pasted(neoctl.replace('print summary', 'stop')).returncode == 0
    out, err = simple.communicate(timeout=TIMEOUT)
    assert (simple.returncode, out, err) == (0, 'The cluster has stopped.\n', '')


def check_clean_stop(simple, number, directory):
    assert len(pids(directory, 'neo')) == 3
    simple.send_signal(number)
    out, err = simple.communicate(timeout=TIMEOUT)
    assert (simple.returncode, err) == (0, '')
    assert not children_in(directory)
    assert (directory / 'd' / 'storage1.sqlite').exists()


@pytest.mark.release
def test_sigterm_stops_all_cleanly(simple, tmp_path):
    check_clean_stop(simple, signal.SIGTERM, tmp_path)


def test_nothing_is_left_when_it_is_killed(simple, tmp_path):
    simple.kill()
    simple.wait()
    wait_for(lambda: not children_in(tmp_path), 'no child is left')


def pids(directory, command):
    return [pid for pid in children_in(directory)
            if command in open('/proc/%d/cmdline' % pid).read()
            and open('/proc/%d/comm' % pid).read() not in ('neo-launcher\n', 'neo-reader\n')]


@pytest.mark.release
def test_killed_daemons_are_started_again_until_ctrl_c(simple, tmp_path):
    admin = re.search(r'neoctl -a (\S+)', simple.said)[1]
    for name in 'neomaster', 'neostorage', 'neoadmin':
        pid, = pids(tmp_path, name)
        os.kill(pid, signal.SIGKILL)
        line = simple.stderr.readline()
        assert re.fullmatch(r'neosimple: \w+ exited on SIGKILL: restarting it\n', line)
        wait_for(lambda: run_command('neoctl', '-a', admin, 'print', 'cluster').stdout
                 == 'RUNNING\n', 'it runs again', interval=.2)
        assert pids(tmp_path, name) != [pid]
    check_clean_stop(simple, signal.SIGINT, tmp_path)


@pytest.mark.release
def test_a_daemon_that_dies_again_and_again_is_reported(simple, tmp_path):
    database = tmp_path / 'd' / 'storage1.sqlite'
    pid, = pids(tmp_path, 'neostorage')
    os.kill(pid, signal.SIGSTOP)
    for suffix in '', '-wal':
        with open(str(database) + suffix, 'r+b') as file:
            file.write(bytes(1000))
    os.kill(pid, signal.SIGKILL)
    out, err = simple.communicate(timeout=TIMEOUT)
    assert simple.returncode == 1
    assert 'storage1 exited 5 times within a minute, most recently with status 1:' in err
    assert not children_in(tmp_path)


# -- ports --------------------------------------------------------------------------------------
@pytest.fixture
def foreign(tmp_path):
    """Somebody else's cluster of the same name."""
    with LocalCluster(tmp_path / 'foreign', storages=1, spawn=Fork) as cluster:
        yield cluster


@pytest.mark.parametrize('option', ['--port', '--admin-port'])
def test_it_joins_no_other_cluster(foreign, tmp_path, option):
    port = foreign.port if option == '--port' else foreign.admin_port
    done = run('--storages', 1, '--dir', tmp_path / 'd', option, port.number)
    assert done.returncode == 1
    assert '%s: Address already in use' % port in done.stderr
    found = foreign.describe()
    assert [info.id for info in found.nodes] == ['A1', 'M1', 'S1']      # nobody else has come


def test_ports_by_default(tmp_path):
    """Those that all look for, if they are free: nobody here needs them otherwise."""
    options = neosimple.parse([])
    cluster = neosimple.make(options, tmp_path / 'a')
    other = neosimple.make(options, tmp_path / 'b')
    with_command = neosimple.make(neosimple.parse(['--', 'true']), tmp_path / 'c')
    try:
        if cluster.port.number == 10000:
            assert neosimple.at(cluster.port, None, 10000) == '127.0.0.1:10000'
        taken = socket.socket()
        taken.bind(('127.0.0.1', 0))
        taken.listen()
        port = preferred('127.0.0.1', taken.getsockname()[1])
        assert port.number != taken.getsockname()[1]
        assert neosimple.at(port, None, 10000) == '%s (10000 is in use)' % port
        assert neosimple.at(port, port.number, 10000) == str(port)
        assert with_command.port.number not in (10000, other.port.number)
        taken.close()
        port.close()
    finally:
        for made in cluster, other, with_command:
            made.close()


@pytest.mark.release
@pytest.mark.parametrize('options', [[], ['--tls']])
def test_commands_use_the_cluster_that_runs_for_them(options, tmp_path, monkeypatch):
    """Neither they nor the nodes follow the settings of this machine's own cluster."""
    (tmp_path / 'neoctl.conf').write_text('[DEFAULT]\ncluster = test\nsecret-file = /none\n')
    monkeypatch.setenv('NEO_CTL_FILE', str(tmp_path / 'neoctl.conf'))
    monkeypatch.setenv('NEO_SECRET_FILE', '/none')
    monkeypatch.setenv('NEO_PLACEMENT', 'wrong')
    done = run('--storages', '1', *options, '--', 'sh', '-ec',
               '$0.neoctl print cluster; $0.neobackup $1; $0.neoadmin --check-config;'
               ' echo $NEO_MASTERS $NEO_CLUSTER; exit 7',
               sys.executable + ' -m neo.scripts', tmp_path / 'backup')
    assert done.returncode == 7, done.stderr
    assert done.stdout.startswith('RUNNING\ncluster test is empty: nothing to back up\n')
    assert re.fullmatch(r'127\.0\.0\.1:\d+ test', done.stdout.splitlines()[-1])
    assert '  ca = no TLS ' in done.stdout        # the operator's certificate is not for a node


@pytest.mark.release
def test_a_command_that_is_killed_and_one_that_is_not_there():
    assert run('--storages', '1', '--', 'sh', '-c', 'kill -9 $$').returncode == 128 + 9
    done = run('--storages', '1', '--', '/no/such/command')
    assert done.returncode == 1 and 'No such file' in done.stderr


@pytest.mark.parametrize('arguments, said', [
    (['--masters', '16'], 'masters'),
    (['--storages', '2', '--replicas', '2'], '2 replicas need at least 3 storages'),
    (['--storages', '0'], 'storages'), (['--nonsense'], 'unrecognized')])
def test_what_is_refused(arguments, said):
    done = run(*arguments)
    assert done.returncode == 2 and said in done.stderr and done.stderr.count('\n') == 1


@pytest.mark.release
def test_the_executables_run_from_a_checkout(tmp_path):
    for name in ('neomaster', 'neostorage', 'neoadmin', 'neoctl', 'neosimple', 'neomigrate',
                 'neobackup'):
        path = ROOT / name
        assert os.access(path, os.X_OK), name
        done = subprocess.run([sys.executable, path, '--version'], cwd=tmp_path, text=True,
                              capture_output=True, timeout=TIMEOUT)
        assert done.returncode == 0 and done.stdout.startswith(name), done.stderr


def test_the_self_test_gives_way_to_an_application(tmp_path, capsys):
    def is_skipped():
        self_test = pool.submit(neosimple.self_test, cluster, {})
        while not self_test.done():
            with suppress(ConflictError), db.transaction() as connection:
                connection.root.greeting = 'hello'
        self_test.result()
        output, errors = capsys.readouterr()
        return 'the self-test was skipped' in errors and not output

    with LocalCluster(tmp_path, storages=1, spawn=Fork) as cluster, ThreadPoolExecutor(1) as pool:
        with closing(ZODB.DB(Storage(cluster.masters, cluster.name))) as db:
            wait_for(is_skipped, 'the self-test meets a conflict')


OPEN = """if True:
    import os
    from neo.client.Storage import Storage
    files = {key: os.environ['NEO_' + key.upper()] for key in ('ca', 'cert', 'key')}
    print(Storage(os.environ['NEO_MASTERS'], os.environ['NEO_CLUSTER'], **files).getName())
"""


@pytest.mark.release
def test_with_tls(tmp_path):
    """Also a second time, with the certificates that are there."""
    for count in 1, 2:
        ended = run('--tls', '--self-test', '--dir', tmp_path / 'd', '--', sys.executable, '-c',
                    OPEN)
        assert ended.returncode == 0, ended.stderr
        assert 'is %d.' % count in ended.stdout and 'test' in ended.stdout
