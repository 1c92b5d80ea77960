"""Settings as platforms deliver them give the result of clean ones, or a message that names the
variable and the cause."""
import errno
import os
import subprocess
import sys
from collections.abc import Callable, Iterator
from contextlib import ExitStack
from pathlib import Path

import pytest

from ..daemons import wait_for
from ..needs import need, need_program, need_root
from .servers import TIMEOUT, Server, make_silent

NewServer = Callable[..., Server]
Output = pytest.CaptureFixture[str]     # warnings about settings go to stderr
SECRET = 'hush' * 8
BACKEND = '''
import ZODB.config
text = '%import neo.client\\n<zodb>\\n<NEOStorageFromEnvironment/>\\n</zodb>'
database = ZODB.config.databaseFromString(text)
with database.transaction() as connection:
    connection.root()['backend'] = True
database.close()
print('committed')
'''


def backend(server: Server, **variables: object) -> str:
    """Return the output of an application that has the variables of the server, and these."""
    own = {'MASTERS': '%s:%d' % (server.host, server.port), **variables}
    environment = {'NEO_' + name: str(value) for name, value in own.items()}
    done = subprocess.run([*server.wrapper, sys.executable, '-c', BACKEND], cwd='/', text=True,
                          env={**server.environment, **environment}, timeout=TIMEOUT,
                          stdout=subprocess.PIPE, stderr=subprocess.STDOUT)
    return done.stdout


def key_file(directory: Path, name: str) -> Path:
    (directory / name).write_text(name * 16)
    return directory / name


def working_in(directory: Path) -> list[str]:
    return ['env', '--chdir', str(directory)]


# -- quotes ---------------------------------------------------------------------------------------
@pytest.mark.release
def test_an_env_file_gives_a_clean_site(new_server: NewServer, backup: Path, tmp_path: Path,
                                        capfd: Output) -> None:
    server = new_server('volume', BACKUP=backup, SECRET_FILE=key_file(tmp_path, 'secret'),
                        ENCRYPTION_KEY=key_file(tmp_path, 'key'), MASTERS='', CA='', KEEP='9d',
                        ALERT_COMMAND='true', BLOB_DIR=tmp_path / 'blobs')
    server.variables = {name: '%s \r\n' % value for name, value in server.variables.items()}
    server.wrapper = working_in(tmp_path)
    server.start()
    assert 'committed' in backend(server)
    server.wait_status('OK')
    assert server.run('neoserver', '--health') == 'healthy\n'
    assert 'can be restored' in server.run('neobackup', '--list', backup)
    server.run('neomigrate', '-d', tmp_path / 'Data.fs')
    assert (server.directory / 'storage.sqlite').exists() and (tmp_path / 'blobs').exists()
    assert 'NEO_' not in capfd.readouterr().err


@pytest.mark.release
def test_a_new_site_gets_no_name_with_quotes(new_server: NewServer, backup: Path) -> None:
    server = new_server('volume', BACKUP=backup, CLUSTER='"main"')
    assert 'NEO_CLUSTER has quotes' in server.run('neoserver', status=2)
    server.variables['CLUSTER'] = 'main'
    server.start()
    assert 'NEO_CLUSTER has quotes' in backend(server, CLUSTER='"main"')
    assert 'committed' in backend(server)
    server.variables['CLUSTER'] = '"main"'
    assert 'NEO_CLUSTER has quotes' in server.run('neomigrate', '-d', backup / 'x.fs', status=1)
    server.stop()
    assert 'correct the name in NEO_CLUSTER' in server.run('neoserver', status=2)


@pytest.mark.release
def test_a_site_with_quotes_in_its_name_and_paths(new_server: NewServer, tmp_path: Path,
                                                  capfd: Output) -> None:
    paths = {'DIR': tmp_path / '"data"', 'BACKUP': tmp_path / '"saved"'}
    paths['BACKUP'].mkdir()
    server = new_server('unused', **paths)
    # A variable cannot give a new site such a name, but an option can.
    server.wrapper = ['sh', '-c', '''exec "$@" --cluster '"main"' ''', 'sh']
    server.start()
    server.wrapper = working_in(tmp_path)
    server.variables['CLUSTER'] = '"main"'
    assert 'committed' in backend(server)
    server.wait_status('OK')
    history = server.ctl('log')
    server.stop()

    for name, path in paths.items():
        server.variables[name] = path.name
        refusal = server.run('neoserver', status=2)
        assert 'NEO_%s: the value has quotes, and %s exists' % (name, path) in refusal
        server.variables[name] = str(path)
    server.start().wait_status('OK')
    assert 'NEO_CLUSTER has quotes' in capfd.readouterr().err
    assert server.ctl('log') == history
    assert 'committed' in backend(server)
    assert not (tmp_path / 'data').exists() and not (tmp_path / 'saved').exists()


# -- keys and secrets -----------------------------------------------------------------------------
@pytest.mark.parametrize('before, after, cause', [
    ('one', 'two', 'a different key'),
    pytest.param(None, 'one', 'is not encrypted', marks=pytest.mark.release),
    pytest.param('one', None, 'is encrypted', marks=pytest.mark.release)])
@pytest.mark.release
def test_a_changed_key_is_named(new_server: NewServer, backup: Path, tmp_path: Path,
                                before: str | None, after: str | None, cause: str) -> None:
    server = new_server('volume', BACKUP=backup,
                        ENCRYPTION_KEY=before and key_file(tmp_path, before * 2))
    server.start().edit('page')
    server.wait_backup()
    server.stop()
    server.variables['ENCRYPTION_KEY'] = key = after and key_file(tmp_path, after * 2)
    assert 'NEO_ENCRYPTION_KEY' in server.start().wait_status(cause)
    server.stop()

    empty = new_server('empty', BACKUP=backup, ENCRYPTION_KEY=key).start()
    for source in (), ('--from', backup):
        said = empty.ctl('restore', '--in-place', '-y', *source, status=1)
        assert cause in said and 'NEO_ENCRYPTION_KEY' in said and 'checking for' not in said
    empty.stop()

    server.variables['BACKUP'] = place = tmp_path / 'other'
    place.mkdir()
    server.start().wait_backup()
    assert server.names() == 'page'


@pytest.mark.release
def test_a_key_in_place_of_its_file_is_not_shown(new_server: NewServer, backup: Path) -> None:
    server = new_server('volume', BACKUP=backup, ENCRYPTION_KEY=SECRET).start()
    said = [server.wait_status('NEO_ENCRYPTION_KEY'), server.log(),
            server.ctl('restore', '--in-place', '-y', status=1),
            server.run('neobackup', '--list', backup, status=2)]
    server.stop()
    server.wrapper = working_in(server.directory)       # as in the image
    said.append(server.run('neoserver', status=2))
    for text in said:
        assert 'NEO_ENCRYPTION_KEY' in text and 'not the key' in text and SECRET not in text


def test_a_secret_in_place_of_its_file_is_not_shown(new_server: NewServer, backup: Path) -> None:
    server = new_server('volume', SECRET_FILE=SECRET, CLUSTER='main', MASTERS='127.0.0.1:1')
    commands = (['neoserver'], ['neomaster'], ['neoctl', '--check-config'], ['neobackup', backup],
                ['neomigrate', '-d', backup / 'Data.fs'])
    said = [server.run(str(program), *words, status=None) for program, *words in commands]
    for text in *said, backend(server):
        assert 'NEO_SECRET_FILE: cannot open' in text and SECRET not in text


@pytest.mark.release
def test_another_secret_is_named(new_server: NewServer, tmp_path: Path) -> None:
    server = new_server('volume', SECRET_FILE=key_file(tmp_path, 'one')).start()
    other = key_file(tmp_path, 'two')
    for value in '', other:
        assert 'Check NEO_SECRET_FILE' in backend(server, SECRET_FILE=value)
    assert 'committed' in backend(server)
    server.variables['SECRET_FILE'] = other
    assert 'NEO_SECRET_FILE' in server.ctl('--timeout', 2, 'print', 'cluster', status=1)


# -- a share that cannot sync directories ---------------------------------------------------------
def preloading(directory: Path, name: str) -> str:
    """Compile this C file.  Return the variable with which a program loads it."""
    need_program('cc')
    library = directory / (name + '.so')
    source = Path(__file__).with_name(name + '.c')
    subprocess.run(['cc', '-shared', '-fPIC', '-o', library, source], check=True)
    return 'LD_PRELOAD=%s' % library


def failing_directory_syncs(directory: Path, code: int) -> list[str]:
    return ['env', preloading(directory, 'no_directory_sync'), 'SYNC_ERRNO=%d' % code]


@pytest.mark.release
@pytest.mark.parametrize('code', [errno.EINVAL,
                                  pytest.param(errno.ENOTSUP, marks=pytest.mark.release)])
def test_a_share_need_not_sync_directories(new_server: NewServer, backup: Path, tmp_path: Path,
                                           code: int) -> None:
    server = new_server('volume', BACKUP=backup)
    server.wrapper = failing_directory_syncs(tmp_path, code)
    server.start().edit('page')
    server.wait_backup()
    server.stop()
    make_silent(backup)
    restored = new_server('new', BACKUP=backup)
    restored.wrapper = server.wrapper
    restored.start().ctl('restore', '--in-place', '-y')
    assert restored.names() == 'page'


@pytest.mark.parametrize('code', [errno.ENOSPC, errno.EROFS])
def test_a_full_or_read_only_disk_is_not_taken_for_a_share(tmp_path: Path, code: int) -> None:
    script = 'from neo.disk import fsync_path; fsync_path(".")'
    done = subprocess.run([*failing_directory_syncs(tmp_path, code), sys.executable, '-c', script],
                          capture_output=True, text=True, timeout=TIMEOUT)
    assert done.returncode == 1 and os.strerror(code) in done.stderr


def test_a_failed_sync_is_still_an_error(new_server: NewServer, tmp_path: Path) -> None:
    server = new_server('volume')
    server.wrapper = failing_directory_syncs(tmp_path, errno.EIO)
    assert os.strerror(errno.EIO) in server.run('neoserver', status=1)


# -- IPv6 -----------------------------------------------------------------------------------------
@pytest.fixture
def on_ipv6(new_server: NewServer, tmp_path: Path) -> Iterator[Server]:
    """A server in a network of its own, in which its name has only an IPv6 address."""
    need_root()
    need_program('ip')
    need('IPv6', os.path.exists('/proc/net/if_inet6'))
    (tmp_path / 'hosts').write_text('127.0.0.1 localhost\nfd00::1 neo\n')
    script = ('ip link set lo up && ip address add fd00::1/64 dev lo'
              ' && mount --bind "$0" /etc/hosts && echo ready && exec cat')
    with subprocess.Popen(['unshare', '--net', '--mount', 'sh', '-c', script, tmp_path / 'hosts'],
                          stdin=subprocess.PIPE, stdout=subprocess.PIPE) as holder:
        assert holder.stdout and holder.stdout.readline() == b'ready\n'
        server = new_server('volume', BIND=None, HTTP=None, ADVERTISE='neo',
                            SECRET_FILE=key_file(tmp_path, 'secret'))
        server.wrapper = ['nsenter', '--net', '--mount', '--target', str(holder.pid)]
        yield server


def add_ipv4(server: Server, address: str) -> None:
    words = 'ip link add one type veth peer name two && ip address add %s dev one' % address
    subprocess.run([*server.wrapper, 'sh', '-c', words], check=True)


@pytest.mark.release
@pytest.mark.parametrize('link_local', [pytest.param(False, marks=pytest.mark.release), True])
def test_a_network_with_only_ipv6(on_ipv6: Server, link_local: bool, capfd: Output) -> None:
    if link_local:
        add_ipv4(on_ipv6, '169.254.172.2/22')
    on_ipv6.variables['HTTP'] = '0.0.0.0'
    on_ipv6.start().wait_status('not backed up')
    assert 'committed' in backend(on_ipv6, MASTERS='neo')
    assert on_ipv6.run('neoserver', '--health') == 'healthy\n'
    assert 'NEO_HTTP: 0.0.0.0 is only for IPv4' in capfd.readouterr().err
    on_ipv6.variables.update(BIND='0.0.0.0', CLUSTER='other', HTTP=None, ADVERTISE=None)
    said = on_ipv6.run('neoadmin', '--check-config')
    assert 'NEO_BIND: 0.0.0.0 is only for IPv4' in said


@pytest.mark.release
def test_a_host_forwards_ipv6_to_a_container_without_it(on_ipv6: Server) -> None:
    subprocess.run([*on_ipv6.wrapper, 'sh', '-c',
                    'echo 1 > /proc/sys/net/ipv6/conf/all/disable_ipv6'], check=True)
    on_ipv6.variables['ADVERTISE'] = '[fd00::1]'
    on_ipv6.start().wait_status('not backed up')


@pytest.mark.release
def test_a_name_with_only_ipv6_beside_ipv4(on_ipv6: Server) -> None:
    add_ipv4(on_ipv6, '10.83.0.1/24')
    on_ipv6.start().wait_log('set NEO_BIND to [::]:10000')
    on_ipv6.stop()
    for variables in {'BIND': '[::]:10000'}, {'BIND': None, 'ADVERTISE': '[fd00::1]'}:
        on_ipv6.variables.update(variables, DIR=on_ipv6.directory / str(len(variables)))
        on_ipv6.start()
        assert 'committed' in backend(on_ipv6, MASTERS='neo')
        on_ipv6.stop()


PROBE = '''
import sys, urllib.request
opener = urllib.request.build_opener(urllib.request.ProxyHandler({}))
print(opener.open('http://%s:9998/up-to-date' % sys.argv[1]).read().decode().strip())
'''


def wait_ready(server: Server, host: str) -> None:
    """Ask as the kubelet does: at an address of the pod."""
    def is_ready() -> bool:
        done = subprocess.run([*server.wrapper, sys.executable, '-c', PROBE, host],
                              capture_output=True, text=True)
        return done.stdout == 'ok\n'
    wait_for(is_ready, 'the probe of %s succeeds' % host, TIMEOUT, interval=.3)


@pytest.mark.release
@pytest.mark.parametrize('ipv6', ['disabled', 'absent'])
def test_all_addresses_of_a_machine_without_ipv6(on_ipv6: Server, tmp_path: Path,
                                                 ipv6: str) -> None:
    add_ipv4(on_ipv6, '10.83.0.1/24')
    (tmp_path / 'hosts').write_text('127.0.0.1 localhost\n10.83.0.1 neo\n')
    subprocess.run([*on_ipv6.wrapper, 'sh', '-c',
                    'echo 1 > /proc/sys/net/ipv6/conf/all/disable_ipv6'], check=True)
    if ipv6 == 'absent':
        on_ipv6.wrapper += ['env', preloading(tmp_path, 'no_ipv6')]
    on_ipv6.variables['HTTP'] = '[::]'
    on_ipv6.start().wait_status('not backed up')
    wait_ready(on_ipv6, '10.83.0.1')
    assert 'committed' in backend(on_ipv6, MASTERS='neo')
    assert on_ipv6.run('neoserver', '--health') == 'healthy\n'


@pytest.mark.release
@pytest.mark.parametrize('has_ipv4', [False, True])
def test_three_pods_whose_names_have_only_ipv6(on_ipv6: Server, new_server: NewServer,
                                               tmp_path: Path, has_ipv4: bool) -> None:
    """The network of `on_ipv6` is that of their machine, which runs the application."""
    numbers = 1, 2, 3
    (tmp_path / 'hosts').write_text(''.join('fd01::%d neo%d\n' % (n, n) for n in numbers))
    masters = 'neo1 neo2 neo3'

    def run(server: Server, script: str) -> None:
        subprocess.run([*server.wrapper, 'sh', '-ec', script], check=True)

    run(on_ipv6, 'ip link add pods type bridge; ip link set pods up;'
        ' ip address add fd01::9/64 dev pods nodad; ip address add 10.83.0.9/24 dev pods')
    with ExitStack() as stack:
        pods = []
        for number in numbers:
            holder = stack.enter_context(subprocess.Popen(
                [*on_ipv6.wrapper, 'unshare', '--net', 'sh', '-c', 'echo ready && exec cat'],
                stdin=subprocess.PIPE, stdout=subprocess.PIPE))
            assert holder.stdout and holder.stdout.readline() == b'ready\n'
            pod = new_server('pod%d' % number, BIND=None, HTTP='[::]', ADVERTISE='neo%d' % number,
                             MASTERS=masters, SECRET_FILE=on_ipv6.variables['SECRET_FILE'])
            pod.wrapper = ['nsenter', '--net', '--mount', '--target', str(holder.pid)]
            run(on_ipv6, f'ip link add pod{number} type veth peer name eth0 netns {holder.pid};'
                f' ip link set pod{number} master pods up')
            run(pod, 'ip link set lo up; ip link set eth0 up;'
                f' ip address add fd01::{number}/64 dev eth0 nodad')
            if has_ipv4:
                run(pod, f'ip address add 10.83.0.{number}/24 dev eth0')
            pods.append(pod.start())
        assert 'committed' in backend(on_ipv6, MASTERS=masters)
        for number, pod in zip(numbers, pods, strict=True):
            wait_ready(on_ipv6, '[fd01::%d]' % number)
            if has_ipv4:
                wait_ready(on_ipv6, '10.83.0.%d' % number)
            assert pod.run('neoserver', '--health') == 'healthy\n'
        wait_for(lambda: 'any 1 machine' in pods[0].ctl('print', 'summary'), 'the copies')
