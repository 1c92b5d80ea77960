"""What `neoctl replace-zeo` reads in a buildout, and what it refuses.  The rehearsal runs it."""
import re
import tomllib
from contextlib import closing
from pathlib import Path

import pytest
from ZODB.FileStorage import FileStorage

from ...configuration.conf_syntax import UsageError
from ...setup import buildout
from ...setup.install.environments import BESIDE_ZODB
from ..pages import DOCS

INCLUDED = '/etc/neo/clients/main/storage.conf'
FILE = '<filestorage 1>\npath $VAR/Data.fs\n%s</filestorage>\n'
CLIENT = '<zeoclient>\nserver 127.0.0.1:8100\nshared-blob-dir on\n</zeoclient>\n'
MOUNT = '<zodb_db %s>\n<mappingstorage>\n</mappingstorage>\nmount-point /other\n</zodb_db>\n'


def write(path: Path, text: str) -> None:
    path.parent.mkdir(parents=True, exist_ok=True)
    path.write_text(text)


def server(root: Path, storage: str) -> buildout.ZeoServer:
    write(root / 'parts/zeo/etc/zeo.conf',
          '%%define VAR %s\n<zeo>\naddress 8100\n</zeo>\n%s<runner>\n</runner>\n' % (root, storage))
    (root / 'Data.fs').touch()
    return buildout.zeo_server(root)


def instances(root: Path, storage: str, more: str = '',
              script: str = '#!/opt/zope/bin/python3 -s\n') -> buildout.Instances:
    write(root / 'parts/client1/etc/zope.conf',
          '<zodb_db main>\n%smount-point /\n</zodb_db>\n%s' % (storage, more))
    write(root / 'bin/client1', script)
    return buildout.instances(root, INCLUDED, 'plone', None)


@pytest.mark.parametrize('storage, has_blobs, collects', [
    (FILE % '', False, True), (FILE % 'blob-dir $VAR/blobs\npack-gc false\n', True, False),
    ('<blobstorage 1>\nblob-dir $VAR/blobs\n%s</blobstorage>\n' % (FILE % ''), True, True),
    ('<serverzlibstorage 1>\n%s</serverzlibstorage>\n' % (FILE % 'pack-gc off\n'), False, False)])
def test_the_server(tmp_path: Path, storage: str, has_blobs: bool, collects: bool) -> None:
    blobs = str(tmp_path / 'blobs') if has_blobs else None
    assert server(tmp_path, storage) == (str(tmp_path / 'Data.fs'), blobs, collects)


@pytest.mark.parametrize('storage, why', [
    (FILE % '' * 2, 'it has 2 storages'), (FILE % 'blob-dir $(BLOBS)\n', 'environment'),
    ('<zlibstorage 1>\n%s</zlibstorage>\n' % (FILE % ''), '<zlibstorage>'),
    (FILE.replace('Data', 'Other') % '', 'does not exist')])
def test_servers_that_need_a_person(tmp_path: Path, storage: str, why: str) -> None:
    with pytest.raises(UsageError, match=why):
        server(tmp_path, storage)


def test_the_instances(tmp_path: Path) -> None:
    assert instances(tmp_path, CLIENT, MOUNT % 'temporary' + MOUNT % 'archive') == (
        ['client1'], 'plone', '/opt/zope/bin/python3', ['archive'])
    with pytest.raises(UsageError, match='give that with --python'):
        instances(tmp_path, CLIENT, script='#!/bin/sh\n')
    with pytest.raises(UsageError, match='no Zope instance that is a client'):
        instances(tmp_path, FILE % '')
    with pytest.raises(UsageError, match='already uses the cluster'):
        instances(tmp_path, '<NEOInstance>\n%%include %s\n%s</NEOInstance>\n' % (INCLUDED, CLIENT))


def test_a_running_server_is_noticed_and_a_stopped_one_cannot_start(tmp_path: Path) -> None:
    found = server(tmp_path, FILE % '')
    with closing(FileStorage(found.data_fs, create=True)):
        with buildout.keeping_stopped(found) as is_stopped:
            assert not is_stopped
    with buildout.keeping_stopped(found) as is_stopped, pytest.raises(Exception, match='lock'):
        assert is_stopped
        FileStorage(found.data_fs)
    FileStorage(found.data_fs).close()


def test_a_buildout_with_eggs_gets_every_dependency_that_zope_lacks() -> None:
    needed = tomllib.loads((DOCS.parent / 'pyproject.toml').read_text())['project']['dependencies']
    of_zope = re.compile(r'(ZODB|ZConfig|transaction|persistent|zope\.interface|zodbpickle)\b')
    assert [name for name in needed if not of_zope.match(name)] == list(BESIDE_ZODB)
