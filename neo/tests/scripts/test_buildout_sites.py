"""What `neoctl replace-zeo` reads in a buildout, and what it refuses.  The rehearsal runs it."""
import re
import tomllib
from contextlib import ExitStack, closing
from pathlib import Path

import pytest
import ZODB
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
    return buildout.instances(root, server(root, FILE % ''), INCLUDED, 'plone', None)


@pytest.mark.parametrize('storage, has_blobs, collects', [
    (FILE % '', False, True), (FILE % 'blob-dir $VAR/blobs\npack-gc false\n', True, False),
    ('<blobstorage 1>\nblob-dir $VAR/blobs\n%s</blobstorage>\n' % (FILE % ''), True, True),
    ('<serverzlibstorage 1>\n%s</serverzlibstorage>\n' % (FILE % 'pack-gc off\n'), False, False)])
def test_the_server(tmp_path: Path, storage: str, has_blobs: bool, collects: bool) -> None:
    blobs = str(tmp_path / 'blobs') if has_blobs else None
    assert server(tmp_path, storage) == (str(tmp_path / 'Data.fs'), blobs, collects, '8100', '1')


@pytest.mark.parametrize('storage, why', [
    (FILE % '' * 2, 'it has 2 storages'), (FILE % 'blob-dir $(BLOBS)\n', 'environment'),
    ('<zlibstorage 1>\n%s</zlibstorage>\n' % (FILE % ''), '<zlibstorage>'),
    (FILE % '' + '%include more.conf\n', 'more storages'),
    (FILE % '' + '<zeo>\nread-only true\n</zeo>\n', 'read-only'),
    (FILE.replace('Data', 'Other') % '', 'does not exist')])
def test_servers_that_need_a_person(tmp_path: Path, storage: str, why: str) -> None:
    with pytest.raises(UsageError, match=why):
        server(tmp_path, storage)


def test_the_instances(tmp_path: Path) -> None:
    own_file = '<filestorage>\npath %s/Data.fs\n</filestorage>\n' % tmp_path
    for storage in CLIENT, CLIENT.replace('127.0.0.1:', ''), own_file:
        assert instances(tmp_path, storage) == (
            ['client1'], 'plone', '/opt/zope/bin/python3', False)
    with pytest.raises(UsageError, match='give that with --python'):
        instances(tmp_path, CLIENT, script='#!/bin/sh\n')


@pytest.mark.parametrize('storage, why', [
    (FILE % '', 'no Zope instance that is a client'), ('', 'Follow docs/migration.md'),
    (CLIENT.replace('8100', '8200'), 'not a client'),
    (CLIENT.replace('127.0.0.1', '192.0.2.9'), 'not a client'),
    (CLIENT.replace('shared-blob-dir on', 'storage 2'), 'not a client'),
    ('<NEOInstance>\n%%include %s\n%s</NEOInstance>\n' % (INCLUDED, CLIENT), 'already uses')])
def test_instances_that_need_a_person(tmp_path: Path, storage: str, why: str) -> None:
    with pytest.raises(UsageError, match=why):
        instances(tmp_path, storage)


@pytest.mark.parametrize('keys, more, collects', [
    ('', MOUNT % 'temporary', True), ('', MOUNT % 'archive', False),
    ('', '%include mounts.conf\n', False), ('pack-gc false\n', '', False)])
def test_garbage_is_collected_only_where_that_is_safe(tmp_path: Path, keys: str, more: str,
                                                      collects: bool) -> None:
    zopes = instances(tmp_path, CLIENT, more)
    policies = buildout.policies(server(tmp_path, FILE % keys), zopes)
    assert ('collect-every' in policies, policies.get('pack-gc')) == (
        (True, None) if collects else (False, 'false'))


def test_one_instance_with_a_mount_prevents_garbage_collection(tmp_path: Path) -> None:
    write(tmp_path / 'parts/client2/etc/zope.conf',
          '<zodb_db main>\n%smount-point /\n</zodb_db>\n%s' % (CLIENT, MOUNT % 'archive'))
    zopes = instances(tmp_path, CLIENT)
    assert zopes.names == ['client1', 'client2']
    assert buildout.policies(server(tmp_path, FILE % ''), zopes).get('pack-gc') == 'false'


def test_a_copy_is_the_last_one_only_if_the_server_stays_stopped(tmp_path: Path) -> None:
    found = server(tmp_path, FILE % '')

    def start() -> None:
        ZODB.DB(found.data_fs).close()

    def try_to_start() -> None:
        with pytest.raises(Exception, match='lock'):
            start()
    assert not buildout.is_stopped_during(found, start)         # there was no lock file yet
    with closing(FileStorage(found.data_fs)):
        assert not buildout.is_stopped_during(found, lambda: None)
    assert buildout.is_stopped_during(found, try_to_start)
    start()


def test_a_server_that_starts_during_the_copy_counts_before_it_commits(tmp_path: Path) -> None:
    found = server(tmp_path, FILE % '')
    ZODB.DB(found.data_fs).close()
    Path(found.data_fs + '.lock').unlink()
    with ExitStack() as running:
        assert not buildout.is_stopped_during(
            found, lambda: running.enter_context(closing(FileStorage(found.data_fs))))


def test_a_buildout_with_eggs_gets_every_dependency_that_zope_lacks() -> None:
    needed = tomllib.loads((DOCS.parent / 'pyproject.toml').read_text())['project']['dependencies']
    of_zope = re.compile(r'(ZODB|ZConfig|transaction|persistent|zope\.interface|zodbpickle)\b')
    assert [name for name in needed if not of_zope.match(name)] == list(BESIDE_ZODB)
