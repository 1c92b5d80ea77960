"""What `neoctl replace-zeo` reads in a site, and what it refuses.  The rehearsal runs it."""
import re
import shlex
import tomllib
from contextlib import ExitStack, closing
from pathlib import Path

import pytest
import ZODB
from ZODB.FileStorage import FileStorage

from ...configuration.conf_syntax import UsageError
from ...scripts.setup import switch_zope
from ...setup import zeo_file, zeo_site
from ...setup.commands.replace_zeo import next_step
from ...setup.install.environments import BESIDE_ZODB
from ..pages import DOCS
from .zeo_sites import CLIENT, FILE, INCLUDED, MAIN, ZEO, ZEO_CONF, pip_site, port, write, write_all

SCRIPT = '#!/opt/zope/bin/python3 -s\n'
MOUNT = '<zodb_db %s>\n<mappingstorage>\n</mappingstorage>\nmount-point /other\n</zodb_db>\n'


def find(root: Path, site: str = '') -> tuple[zeo_site.ZeoServer, zeo_site.Instances]:
    return zeo_site.find(root / site, INCLUDED, 'plone')


def facts(zopes: zeo_site.Instances) -> tuple[object, ...]:
    return zopes.names, zopes.user, zopes.python, zopes.may_mount, zopes.has_buildout


def buildout(root: Path, served: str = FILE % '', storage: str = CLIENT, more: str = '',
             script: str = SCRIPT) -> tuple[zeo_site.ZeoServer, zeo_site.Instances]:
    write(root / 'parts/zeo/etc/zeo.conf', ZEO % (root, served))
    write(root / 'parts/client1/etc/zope.conf', MAIN % storage + more)
    write(root / 'bin/client1', script)
    (root / 'Data.fs').touch()
    return find(root)


def server(root: Path, storage: str) -> zeo_site.ZeoServer:
    found, _ = buildout(root, storage)
    return found


def instances(root: Path, storage: str, more: str = '', script: str = SCRIPT) -> zeo_site.Instances:
    _, found = buildout(root, FILE % '', storage, more, script)
    return found


@pytest.mark.parametrize('storage, has_blobs, collects', [
    (FILE % '', False, True), (FILE % 'blob-dir $VAR/blobs\npack-gc false\n', True, False),
    ('<blobstorage 1>\nblob-dir $VAR/blobs\n%s</blobstorage>\n' % (FILE % ''), True, True),
    ('<serverzlibstorage 1>\n%s</serverzlibstorage>\n' % (FILE % 'pack-gc off\n'), False, False)])
def test_the_server(tmp_path: Path, storage: str, has_blobs: bool, collects: bool) -> None:
    blobs = str(tmp_path / 'blobs') if has_blobs else None
    assert server(tmp_path, storage) == (str(tmp_path / 'Data.fs'), blobs, collects, port(), '1')


@pytest.mark.parametrize('storage, why', [
    (FILE % '' * 2, 'it has 2 storages'), (FILE % 'blob-dir $(BLOBS)\n', 'environment'),
    ('<zlibstorage 1>\n%s</zlibstorage>\n' % (FILE % ''), '<zlibstorage>'),
    (FILE % '' + '%include more.conf\n', 'more storages'),
    (FILE % '' + '<zeo>\nread-only true\n</zeo>\n', 'read-only'),
    (FILE.replace('Data', 'Other') % '', 'does not exist')])
def test_servers_that_need_a_person(tmp_path: Path, storage: str, why: str) -> None:
    with pytest.raises(UsageError, match=why):
        server(tmp_path, storage)


def test_the_address_of_a_log_is_not_that_of_the_server(tmp_path: Path) -> None:
    server(tmp_path, FILE % '')
    conf = tmp_path / 'parts/zeo/etc/zeo.conf'
    write(conf, '<eventlog>\n<syslog>\naddress /dev/log\n</syslog>\n</eventlog>\n'
          + conf.read_text())
    found, _ = find(tmp_path)
    assert found.address == port()


def test_a_buildout_with_its_own_file_names(tmp_path: Path) -> None:
    server(tmp_path, FILE % '')
    (tmp_path / 'bin/client1').rename(tmp_path / 'bin/plone')
    (tmp_path / '.installed.cfg').touch()
    _, zopes = zeo_site.find(tmp_path, INCLUDED, 'plone', '/opt/zope/bin/python3')
    assert zopes.has_buildout


def test_the_instances(tmp_path: Path) -> None:
    own_file = '<filestorage>\npath %s/Data.fs\n</filestorage>\n' % tmp_path
    for storage in CLIENT, CLIENT.replace('127.0.0.1:', ''), own_file:
        assert facts(instances(tmp_path, storage)) == (
            ['client1'], 'plone', '/opt/zope/bin/python3', False, True)
    with pytest.raises(UsageError, match='give that with --python'):
        instances(tmp_path, CLIENT, script='#!/bin/sh\n')


@pytest.mark.parametrize('storage, why', [
    (FILE % '', 'neither ZEO nor a plain FileStorage'), ('', 'Follow docs/migration.md'),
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
    policies = zeo_site.policies(server(tmp_path, FILE % keys), zopes)
    assert ('collect-every' in policies, policies.get('pack-gc')) == (
        (True, None) if collects else (False, 'false'))


def test_one_instance_with_a_mount_prevents_garbage_collection(tmp_path: Path) -> None:
    write(tmp_path / 'parts/client2/etc/zope.conf',
          '<zodb_db main>\n%smount-point /\n</zodb_db>\n%s' % (CLIENT, MOUNT % 'archive'))
    zopes = instances(tmp_path, CLIENT)
    assert zopes.names == ['client1', 'client2']
    assert zeo_site.policies(server(tmp_path, FILE % ''), zopes).get('pack-gc') == 'false'


def test_a_copy_is_the_last_one_only_if_the_server_stays_stopped(tmp_path: Path) -> None:
    found = server(tmp_path, FILE % '')

    def start() -> None:
        ZODB.DB(found.data_fs).close()

    def try_to_start() -> None:
        with pytest.raises(Exception, match='lock'):
            start()
    assert not zeo_file.is_stopped_during(found.data_fs, start)         # there was no lock file yet
    with closing(FileStorage(found.data_fs)):
        assert not zeo_file.is_stopped_during(found.data_fs, lambda: None)
    assert zeo_file.is_stopped_during(found.data_fs, try_to_start)
    start()


def test_a_server_that_starts_during_the_copy_counts_before_it_commits(tmp_path: Path) -> None:
    found = server(tmp_path, FILE % '')
    ZODB.DB(found.data_fs).close()
    Path(found.data_fs + '.lock').unlink()
    with ExitStack() as running:
        assert not zeo_file.is_stopped_during(
            found.data_fs, lambda: running.enter_context(closing(FileStorage(found.data_fs))))


def test_a_buildout_with_eggs_gets_every_dependency_that_zope_lacks() -> None:
    needed = tomllib.loads((DOCS.parent / 'pyproject.toml').read_text())['project']['dependencies']
    of_zope = re.compile(r'(ZODB|ZConfig|transaction|persistent|zope\.interface|zodbpickle)\b')
    assert [name for name in needed if not of_zope.match(name)] == list(BESIDE_ZODB)


# -- without buildout -----------------------------------------------------------------------------
@pytest.mark.parametrize('given, instance, environment, conf', [
    ('site', 'site/instance', 'site/.venv', 'site/zeo.conf'),
    ('site', 'site/instance', 'site', 'site/zeo/etc/zeo.conf'),
    ('site', 'site', 'site/venv', 'site/etc/zeoserver.conf'),
    ('site', 'site/backend/instance', 'site/.venv', 'site/backend/instance/etc/zeo.conf'),
    ('site', 'site/parts/client1', 'site', 'site/parts/zeoserver/etc/zeo.conf'),
    ('site/instance', 'site/instance', 'site/.venv', 'site/instance/etc/zeo.conf')])
def test_layouts(tmp_path: Path, given: str, instance: str, environment: str, conf: str) -> None:
    pip_site(tmp_path, {conf: ZEO_CONF}, instance, environment)
    found, zopes = find(tmp_path, given)
    assert (found.data_fs, found.blob_dir) == (str(tmp_path / 'Data.fs'), str(tmp_path / 'blobs'))
    assert facts(zopes) == ([str(tmp_path / instance / 'etc/zope.conf')], 'plone',
                            str(tmp_path / environment / 'bin/python'), False, False)


def test_the_given_file_replaces_the_search(tmp_path: Path) -> None:
    pip_site(tmp_path, {'site/zeo.conf': ZEO_CONF.replace('Data', 'Old'), 'real.conf': ZEO_CONF})
    found, _ = zeo_site.find(tmp_path / 'site', INCLUDED, 'plone', zeo_conf=tmp_path / 'real.conf')
    assert found.data_fs == str(tmp_path / 'Data.fs')


def test_the_paths_keep_the_link_to_the_release(tmp_path: Path) -> None:
    pip_site(tmp_path, {}, 'releases/1/instance', 'releases/1/.venv')
    write_all(tmp_path, {'releases/1/zeo.conf': ZEO_CONF})
    (tmp_path / 'current').symlink_to('releases/1')
    _, zopes = find(tmp_path, 'current')
    assert zopes.names == [str(tmp_path / 'current/instance/etc/zope.conf')]
    assert zopes.python == str(tmp_path / 'current/.venv/bin/python')


def test_a_site_without_zeo(tmp_path: Path) -> None:
    pip_site(tmp_path, {}, storage=(FILE % 'blob-dir $VAR/blobs\n').replace('$VAR', 'ROOT'))
    found, _ = find(tmp_path, 'site')
    assert (found.data_fs, found.blob_dir) == (str(tmp_path / 'Data.fs'), str(tmp_path / 'blobs'))


@pytest.mark.parametrize('files, why', [
    ({}, 'has no zeo.conf.* --zeo-conf'),
    ({'site/zeo.conf': ZEO_CONF.replace('8100', '8200')}, 'not a client'),
    ({'site/zeo.conf': ZEO_CONF.replace('$VAR/', '')}, 'write absolute paths'),
    ({'site/zeo.conf': ZEO_CONF, 'site/zeo-old.conf': ZEO_CONF.replace('blobs', 'old')},
     'zeo-old.conf and .* --zeo-conf'),
    ({'site/zeo.conf': ZEO_CONF, 'site/venv/bin/runwsgi': '', 'site/venv/bin/python': ''},
     'with --python')])
def test_pip_sites_that_need_a_person(tmp_path: Path, files: dict[str, str], why: str) -> None:
    pip_site(tmp_path, files)
    with pytest.raises(UsageError, match=why):
        find(tmp_path, 'site')


def test_the_advised_line_switches_each_new_zope_conf(tmp_path: Path) -> None:
    pip_site(tmp_path, {'site/zeo.conf': ZEO_CONF})
    _, zopes = find(tmp_path, 'site')
    line = next_step(zopes, 'main', INCLUDED).partition('ExecStartPre=')[2]
    python, _, module, conf = shlex.split(line)
    assert (python, module) == (zopes.python, switch_zope.__name__)
    for _ in range(2):
        write(Path(conf), MAIN % CLIENT)        # as cookiecutter does
        assert switch_zope.main([conf]) == switch_zope.main([conf]) == 0
        assert Path(conf + '.before-neo').read_text() == (MAIN % CLIENT).replace('8100', port())
        with pytest.raises(UsageError, match='already uses the cluster'):
            find(tmp_path, 'site')
