"""The block of "Return to ZEO", with each kind of blob directory."""
import os
import subprocess
import sys
from contextlib import ExitStack, closing
from pathlib import Path

import pytest
import ZODB
from ZODB.blob import Blob
from ZODB.FileStorage import FileStorage

from ..commands import run_command
from ..daemons import Cluster
from ..full_disk import SmallDisk
from ..needs import need_root
from ..pages import DOCS
from ..rehearsal.manual import Manual


def files_in(directory: Path) -> list[bytes]:
    return sorted(path.read_bytes() for path in directory.rglob('*.blob'))


def write_conf(tmp_path: Path, cluster: Cluster) -> Path:
    conf = tmp_path / 'neoctl.conf'
    conf.write_text('[DEFAULT]\ncluster = test\nmasters = %s\n[admin]\nbind = %s\n'
                    % (cluster.masters, cluster.admin_port))
    return conf


def export_twice(tmp_path: Path, blobs: str) -> None:
    manual = Manual(lambda name: (DOCS.parent / name).read_text())
    script = manual.scripts('way-back', 'Return to ZEO')[0]
    for old, new in {
            '/srv/plone/var/filestorage': str(tmp_path), '/root/neo-cluster': str(tmp_path),
            '/srv/plone/var/blobstorage': blobs,
            'supervisorctl stop instance zeo\n': '', 'plone:': str(os.geteuid()),
            'neomigrate': sys.executable + ' -m neo.scripts.neomigrate'}.items():
        assert old in script
        script = script.replace(old, new)
    for _ in range(2):
        subprocess.run(script, shell=True, check=True, cwd=DOCS.parent)


@pytest.mark.release
@pytest.mark.parametrize('kind', ['slash', 'mount point', 'link'])
def test_the_export_takes_the_place_of_the_old_files(tmp_path: Path, kind: str) -> None:
    data = tmp_path / 'Data.fs'
    blobs = disk = tmp_path / 'blobs'
    with ExitStack() as stack:
        cluster = stack.enter_context(Cluster(admin=True))
        if kind == 'link':
            disk = tmp_path / 'disk'
            disk.mkdir()
            blobs.symlink_to(disk)
        elif kind == 'mount point':
            stack.enter_context(closing(SmallDisk(disk, 1 << 28)))
        FileStorage(str(data)).close()
        with closing(ZODB.DB(FileStorage(str(data), blob_dir=str(blobs)))) as db:
            with db.transaction() as connection:
                connection.root.file = Blob(b'on ZEO')
        (disk / 'lost+found').mkdir()
        original = data.read_bytes()
        conf = write_conf(tmp_path, cluster)
        assert not run_command('neomigrate', '-s', data, '--blob-dir', blobs, '-f', conf).returncode
        with closing(ZODB.DB(cluster.client())) as db, db.transaction() as connection:
            with connection.root.file.open('w') as file:
                file.write(b'on NEO')

        export_twice(tmp_path, str(blobs) + ('/' if kind == 'slash' else ''))

        assert Path('%s.before-neo' % data).read_bytes() == original
        assert files_in(disk / '0x00') == [b'on NEO', b'on ZEO']
        storage = FileStorage(str(data), blob_dir=str(blobs), pack_keep_old=False)
        with closing(ZODB.DB(storage)) as db:
            db.pack()
            with db.transaction() as connection, connection.root.file.open() as file:
                assert file.read() == b'on NEO'
        assert files_in(disk / '0x00.before-neo') == [b'on ZEO']


@pytest.mark.release
def test_a_site_without_blobs_names_a_new_directory(tmp_path: Path) -> None:
    data = tmp_path / 'Data.fs'
    ZODB.DB(str(data)).close()
    with Cluster(admin=True) as cluster:
        with closing(ZODB.DB(cluster.client())) as db, db.transaction() as connection:
            connection.root.text = 'on NEO'
        write_conf(tmp_path, cluster)
        export_twice(tmp_path, str(tmp_path / 'blobs'))
    with closing(ZODB.DB(str(data))) as db, db.transaction() as connection:
        assert connection.root.text == 'on NEO'


def run_without_export(tmp_path: Path, blobs: str, chown: str = 'chown') -> str:
    """Run the block's own operations on files, and return its output."""
    manual = Manual(lambda name: (DOCS.parent / name).read_text())
    script = manual.scripts('way-back', 'Return to ZEO')[0]
    for old, new in {'/srv/plone/var/filestorage': str(tmp_path), 'neomigrate': ':',
                     '/srv/plone/var/blobstorage': blobs, 'supervisorctl': ':', 'chown': chown,
                     'plone:': 'nobody'}.items():
        assert old in script
        script = script.replace(old, new)
    return subprocess.check_output(script, shell=True, text=True)


def test_a_site_without_blobs_is_not_given_the_whole_machine(tmp_path: Path) -> None:
    assert '/' not in run_without_export(tmp_path, '', chown='echo').split()


def test_root_follows_no_link_of_the_site(tmp_path: Path) -> None:
    need_root()
    of_root = tmp_path / 'root'
    of_root.mkdir()
    (tmp_path / 'blobs').symlink_to(of_root)
    for name in 'Data.fs', 'Data.fs.returned':
        (tmp_path / name).symlink_to(of_root / name)
    run_without_export(tmp_path, str(tmp_path / 'blobs'))
    assert (of_root.owner(), os.listdir(of_root)) == ('root', [])
