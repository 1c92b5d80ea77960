"""Which directories of a container outlive it."""
import os
import shlex
import subprocess
import sys
from pathlib import Path

import pytest

from ...configuration.container_volume import temporary_place
from ..daemons import DEADLINE
from ..forkserver import ROOT
from ..needs import need_program, need_root

DATA = '/var/lib/neo'
ID = '5e' * 32
POD = '/var/lib/kubelet/pods/0b7c/volumes/kubernetes.io~'
# Each program that keeps data, with the options that put it into a directory.
PROGRAMS = {
    'neostorage': '--database {}/storage.sqlite',
    'neomaster': '--state {}/master.state',
    'neoadmin': '--upstream-cluster paris --upstream-masters 127.0.0.1:1 --rescue-dir {}'}


def mount(source: str, point: str = DATA, file_system: str = 'ext4') -> str:
    return '41 40 8:1 %s %s rw,relatime master:1 - %s /dev/sda1 rw\n' % (source, point, file_system)


@pytest.mark.parametrize('table, place', [
    ('', 'on no volume'),
    (mount('/srv/backup', '/backup') + mount('/srv/neo', '/var/lib/ne'), 'on no volume'),
    (mount('/srv/blobs', DATA + '/storage.sqlite-large'), 'on no volume'),
    (mount('/', file_system='tmpfs'), 'in memory (tmpfs)'),
    (mount('/srv/neo') + mount('/', file_system='tmpfs'), 'in memory (tmpfs)'),
    (mount(POD + 'empty-dir/data'), 'on an emptyDir volume'),
    (mount(POD + 'empty-dir/data/sub-path'), 'on an emptyDir volume'),
    (mount('/var/lib/docker/volumes/%s/_data' % ID), 'on an anonymous volume'),
    (mount('/var/lib/docker/volumes/neo/_data'), None),
    (mount('/'), None),
    (mount('/srv', '/var/lib'), None),
    (mount('/srv/neo') + mount('/', '/var', 'tmpfs'), None),
    # A claim in a Kubernetes node that is itself a container.
    (mount('/var/lib/docker/volumes/%s/_data/local-path-provisioner/pvc-1' % ID), None)])
def test_places(table: str, place: str | None) -> None:
    assert temporary_place(DATA, mount('/', '/', 'overlay') + table) == place


def test_a_mount_point_with_a_space() -> None:
    assert temporary_place('/my data/neo', mount('/srv/neo', r'/my\040data')) is None


def run(mounting: str, program: str, options: str, container: str = 'yes') -> tuple[int, str]:
    """Run a program with the image's variable, and with mounts of its own."""
    need_root()
    need_program('unshare')
    command = [sys.executable, '-m', 'neo.scripts.' + program, '-c', 'main', *options.split()]
    done = subprocess.run(
        ['unshare', '--mount', 'sh', '-c', '%s && exec %s' % (mounting, shlex.join(command))],
        env={**os.environ, 'NEO_CONTAINER': container}, cwd=ROOT, text=True, timeout=DEADLINE,
        stdout=subprocess.PIPE, stderr=subprocess.STDOUT)
    return done.returncode, done.stdout


@pytest.fixture
def directory(tmp_path: Path) -> Path:
    """An empty directory on the root file system."""
    if any(map(os.path.ismount, tmp_path.parents[:-1])):
        pytest.skip('the temporary directory is a volume, or in memory')
    (tmp_path / 'data').mkdir()
    return tmp_path / 'data'


def test_a_server_without_a_volume_does_not_start(directory: Path) -> None:
    status, output = run('true', 'neoserver', '--dir %s' % directory)
    line, = output.splitlines()
    assert status == 2
    assert line.startswith('neoserver: %s is on no volume' % directory)
    assert not os.listdir(directory)


@pytest.mark.release
@pytest.mark.parametrize('program', PROGRAMS)
def test_a_daemon_needs_a_volume(program: str, directory: Path, tmp_path: Path) -> None:
    options = PROGRAMS[program].format(directory) + ' --bind 127.0.0.1:0'
    status, output = run('true', program, options)
    assert status == 2 and 'is on no volume' in output
    status, output = run('mount -t tmpfs none %s' % directory, program, options)
    assert status == 2 and 'is in memory' in output
    assert not os.listdir(directory)

    options += ' --check-config'
    (tmp_path / 'volume').mkdir()
    assert run('mount --bind %s/volume %s' % (tmp_path, directory), program, options)[0] == 0
    assert run('true', program, options, container='disposable')[0] == 0
    assert run('true', program, options, container='')[0] == 0


@pytest.mark.release
def test_large_values_need_a_volume_too(directory: Path) -> None:
    large = directory / 'storage.sqlite-large'
    large.mkdir()
    mounting = 'mount --bind %s %s && mount -t tmpfs none %s' % (directory, directory, large)
    status, output = run(mounting, 'neoserver', '--dir %s' % directory)
    assert status == 2 and '%s is in memory' % large in output
