"""A new cluster keeps applications out if the installer cannot see whether there is a backup."""
import os
from collections.abc import Callable
from pathlib import Path

import pytest

from ...setup.install.mounts import FSTAB, MOUNTED, UNITS, missing_mount
from ..advice import advised
from ..daemons import wait_for
from .private_machine import BIN, HOME, play, shell

DISK, POINT = HOME / 'disk', HOME / 'backup'
MOUNT = 'mount --bind %s %s' % (DISK, POINT)
INSTALL = 'neoctl install neo-cluster/localhost.tar'
WARNING = 'If the cluster is new, it refuses applications'
APPLICATION = '''
import sys, ZODB
from neo.client.Storage import Storage
tls = {name: "/etc/neo/" + file for name, file in
       [("ca", "ca.crt"), ("cert", "node.crt"), ("key", "node.key")]}
db = ZODB.DB(Storage("localhost:10000", "main", wait_timeout=3, **tls))
with db.transaction() as connection:
    print("the site has", connection.root().setdefault("text", sys.argv[1]))
db.close()
'''


def visit(text: str, status: int = 0) -> str:
    """Run an application that stores this text, unless the site has one."""
    return shell("%s/python -c '%s' %s" % (BIN, APPLICATION, text), status)


def prepare() -> None:
    shell('mkdir %s %s && neoctl init localhost --backup %s' % (DISK, POINT, POINT))


def lose_system_disk() -> None:
    shell('supervisorctl stop all; rm -r /etc/neo /var/lib/neo /etc/supervisor/conf.d/*;'
          ' supervisorctl update')


def neoctl(words: list[str]) -> None:
    shell('neoctl %s -y' % ' '.join(words))


def a_new_machine_lacks_the_mount() -> None:
    prepare()
    shell(MOUNT)
    shell(INSTALL + ' -n && test ! -e neo-cluster/used-backup')
    assert WARNING not in shell(INSTALL)
    visit('pages')
    shell('supervisorctl restart neobackup')
    wait_for(lambda: 'from 0x' in shell('neobackup --list %s/main || true' % POINT), 'a backup')
    lose_system_disk()
    shell('umount %s' % POINT)

    said = shell(INSTALL)
    assert 'installed before, but %s/main has no backup' % POINT in said
    assert 'with its disk mounted' in visit('nothing', status=1)
    shell('%s && %s' % (MOUNT, INSTALL))
    visit('nothing', status=1)
    neoctl(advised(said, 'repeat this command, and run `neoctl restore --in-place`',
                   'install/earlier_backup.py'))
    assert 'the site has pages' in visit('nothing')


def the_first_installation_lacks_the_mount() -> None:
    prepare()
    Path('/etc/fstab').write_text('%s %s none bind,nofail\n' % (DISK, POINT))
    said = shell(INSTALL)
    assert 'is not mounted at %s' % POINT in said
    visit('nothing', status=1)
    neoctl(advised(said, 'start empty, run `neoctl resume --accept-data`'))
    assert 'the site has pages' in visit('pages')


def a_trial_without_commits_is_repeated() -> None:
    prepare()
    Path('/etc/fstab').write_text('%s %s none bind\n' % (DISK, POINT))
    shell('%s && %s' % (MOUNT, INSTALL))
    wait_for((POINT / 'main/lock').exists, 'the first backup')
    lose_system_disk()
    assert WARNING not in shell(INSTALL)
    visit('pages')


def the_backup_cannot_be_read() -> None:
    prepare()
    shell(INSTALL)
    lose_system_disk()
    (POINT / 'main/0001-0001-0000000000000000-0000000000000001.neobackup').write_text('junk')
    assert WARNING in shell(INSTALL)
    visit('nothing', status=1)
    lose_system_disk()
    os.remove('neo-cluster/used-backup')        # now it may be a first installation
    assert 'keep the applications stopped' in shell(INSTALL)
    visit('pages')


@pytest.mark.release
@pytest.mark.parametrize('scenario', [
    a_new_machine_lacks_the_mount, the_first_installation_lacks_the_mount,
    a_trial_without_commits_is_repeated, the_backup_cannot_be_read])
def test_scenario(scenario: Callable[[], None], tmp_path: Path) -> None:
    play(scenario, tmp_path)


def test_mount_points_are_looked_up(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    def missing(name: str) -> str | None:
        return missing_mount(str(tmp_path / name), tmp_path)

    monkeypatch.chdir(tmp_path)
    assert missing('main') is None      # a container may have no such tables
    for folder in UNITS, 'proc/self':
        Path(folder).mkdir(parents=True)
    Path('link').symlink_to('a b')
    Path(FSTAB).write_text('#/dev/a %s/disk ext4\n\nshort\n/dev/b / ext4\n/dev/c none swap\n'
                           '/dev/d %s/a\\040b/ ext4\n' % (tmp_path, tmp_path))
    Path(UNITS, 'x.mount').write_text('[Mount]\nWhere=%s/unit\n' % tmp_path)
    for free in 'disk/main', 'none/main', 'a bc/main':
        assert missing(free) is None
    assert missing('link/backups/main') == '%s/a b' % tmp_path
    assert missing('unit/main') == '%s/unit' % tmp_path
    Path(MOUNTED).write_text('36 35 8:1 / %s/a\\040b rw - ext4 /dev/d rw\n' % tmp_path)
    assert missing('link/main') is None
    Path(MOUNTED).write_text('36 35 8:1 / %s/unit/backup rw - ext4 /dev/e rw\n' % tmp_path)
    assert missing('unit/backup/main') is None


def a_deployed_machine_loses_both_disks() -> None:
    prepare()
    Path('/opt/neo').symlink_to(Path(BIN).parent)       # so that nothing is downloaded
    shell('%s && %s' % (MOUNT, INSTALL))
    os.remove('neo-cluster/used-backup')        # as after an installation by an earlier release
    assert WARNING not in shell('neoctl deploy -y')
    shell('supervisorctl stop all; rm -r /var/lib/neo/main && mkdir /var/lib/neo/main')
    shell('umount %s && mkdir %s/main' % (POINT, POINT))
    assert 'installed before, but %s/main has no backup' % POINT in shell('neoctl deploy -y')
    visit('nothing', status=1)


@pytest.mark.release
def test_deploy_writes_and_reads_the_record(tmp_path: Path) -> None:
    play(a_deployed_machine_loses_both_disks, tmp_path)
