"""What `neoctl install --zope` keeps of a zope.conf, as ZConfig reads the result."""
import io
import os
import re
import subprocess
import sys
from pathlib import Path
from tempfile import TemporaryDirectory

import pytest
import ZConfig

from ...configuration.conf_syntax import UsageError
from ...setup.install.zope import ZopeConf
from ..needs import need_root

SCHEMA = '''<schema><import package="ZODB"/>
<sectiontype name="zodb_db" extends="zodb"><multikey name="mount-point"/></sectiontype>
<multisection type="zodb_db" name="+" attribute="databases"/></schema>'''
MAIN = '<zodb_db main>\n%s\nmount-point /\n</zodb_db>\n'
FILE = '<filestorage>\npath /Data.fs\n%s\n</filestorage>'
ZEO = '<zeoclient>\nserver /socket\nname zeo\nblob-dir /b\nshared-blob-dir on\n%s\n</zeoclient>'
SQL = '<relstorage>\n%s\n<postgresql>\ndsn password=hidden\n</postgresql>\n</relstorage>'
NEO = '<NEOStorage>\nmaster_nodes db:1\nname main\n%s\n</NEOStorage>'
# It imports NEO as root, since other users may be unable to read the checkout.
SWITCH_AS_USER = '''
import argparse, os, sys
from neo.scripts.setup.switch_zope import main
argparse.ArgumentParser().format_help()     # the user may be unable to read what this imports
os.setgroups([])
os.setgid(1)
os.setuid(1)
sys.exit(main(sys.argv[1:]))
'''


def conf_of(directory: Path, text: str, shared: str = '') -> ZopeConf:
    (directory / 'storage.conf').write_text('%import neo.client\n' + NEO % shared)
    (directory / 'zope.conf').write_bytes(text.encode())
    return ZopeConf(str(directory / 'zope.conf'), str(directory / 'storage.conf'))


def switched_keys(conf: ZopeConf) -> dict[str, object]:
    conf.switch()
    loaded, _ = ZConfig.loadConfig(ZConfig.loadSchemaFile(io.StringIO(SCHEMA)), conf.path)
    section = loaded.databases[-1].config.storage.config
    if section.getSectionType() == 'neoinstance':
        section = section.base.config
    assert section.name == 'main'
    names = set(section.getSectionAttributes()) - {'name', 'master_nodes'}
    return {name: getattr(section, name) for name in names if getattr(section, name) is not None}


@pytest.mark.parametrize('storage, keys', [
    (FILE % 'pack-gc True\npack-keep-old true\ncreate false\n# read-only true', {}),
    (FILE % '%define GC off\npack-gc $GC', {'pack_gc': False}),
    (ZEO % 'read-only $(PUBLIC)\nread-only-fallback false\npassword hidden', {'read_only': True}),
    (ZEO % 'cache-size 1KB\nclient a\nvar /v', {'cache_size': 1024, 'client': 'a', 'var': '/v'}),
    (SQL % 'cache-local-mb 1\nkeep-history false', {'cache_size': 2 ** 20}),
    ('<pgjsonb>\ndsn hidden\ns3-secret-key hidden\npool-size 2\n</pgjsonb>', {}),
    (NEO % 'read-only-fallback false', {'read_only_fallback': False})])
def test_keys(tmp_path, monkeypatch, storage, keys):
    monkeypatch.setenv('PUBLIC', 'true')
    conf = conf_of(tmp_path, MAIN % storage)
    assert '%include' in conf.difference() and 'hidden' not in conf.difference()
    assert switched_keys(conf) == keys
    assert conf_of(tmp_path, Path(conf.path).read_text()).is_switched


def test_read_only_is_never_lifted(tmp_path):
    conf = conf_of(tmp_path, MAIN % NEO % 'read-only false', shared='read-only true')
    assert switched_keys(conf) == {'read_only': True}


@pytest.mark.parametrize('save', [
    str.upper, str.rstrip, lambda text: text.replace('\n', '\r\n'),
    lambda text: text.replace(' ', '\t').replace('>', ' > '),
    lambda text: re.sub('(?m)^', '# é ', text) + '\n' + text])
def test_as_people_save_it(tmp_path, save):
    mounted = '<zodb_db catalog>\n%s\nmount-point /c\n</zodb_db>\n' % FILE % 'read-only on'
    main = MAIN % '<blobstorage>\n%s\nblob-dir /b\n</blobstorage>' % FILE % 'pack-gc false'
    conf = conf_of(tmp_path, mounted + save(main))
    assert 'catalog stays outside' in conf.notes()[0]
    assert switched_keys(conf) == {'pack_gc': False}
    assert Path(conf.path).read_text().startswith(mounted)


@pytest.mark.parametrize('wrapper', [
    '<before>\nbefore 2020-01-01\n%s\n</before>',
    '<zlibstorage>\ncompress false\n%s\n</zlibstorage>',
    '<encryptingstorage>\nconfig /keys.conf\n%s\n</encryptingstorage>'])
def test_a_wrapper_stays_with_its_keys(tmp_path, wrapper):
    conf = conf_of(tmp_path, MAIN % wrapper % FILE % '')
    conf.switch()
    included = '%%include %s/storage.conf' % tmp_path
    assert Path(conf.path).read_text() == MAIN % wrapper % included


def test_the_changes_of_a_demo_storage_stay_out_of_the_cluster(tmp_path):
    demo = MAIN % '<demostorage>\n<filestorage changes>\npath /c\n</filestorage>\n%s</demostorage>'
    conf = conf_of(tmp_path, demo % (ZEO % '' + '\n'))
    conf.switch()
    assert Path(conf.path).read_text() == demo % ('%%include %s/storage.conf\n' % tmp_path)
    with pytest.raises(UsageError, match='this <demostorage>'):
        conf_of(tmp_path, demo % '')


@pytest.mark.parametrize('mode, is_switched', [
    (0o644, True), (0o600, True), (0o640, False), (0o664, False), (0o604, False)])
def test_a_group_with_special_rights_is_never_replaced(mode: int, is_switched: bool) -> None:
    """The file's owner is not a member of its group."""
    need_root()
    with TemporaryDirectory() as directory:     # only root can enter tmp_path
        path = Path(conf_of(Path(directory), MAIN % ZEO % '').path)
        path.chmod(mode)
        os.chown(path, 1, 2)
        os.chown(directory, 1, 2)
        done = subprocess.run([sys.executable, '-c', SWITCH_AS_USER, path], capture_output=True)
        assert (b'not permitted' not in done.stderr) == is_switched
        assert ('%include' in path.read_text()) == is_switched
        assert path.stat().st_gid == (1 if is_switched else 2)


@pytest.mark.parametrize('storage, cause', [
    (FILE % 'quota 1GB', 'quota'), (FILE % 'packer my.packer', 'packer'),
    (FILE % 'create true', 'create'), (ZEO % '%include more.conf', '%include'),
    (SQL % 'pack-prepack-only true', 'pack-prepack-only'), ('<mappingstorage/>', 'mappingstorage'),
    ('<s3blobstorage>\n%s\n</s3blobstorage>' % FILE % '', 's3blobstorage'),
    ('<filestorage>', 'line 4')])
def test_refusals(tmp_path, storage, cause):
    with pytest.raises(UsageError, match='was not changed: .*' + cause):
        conf_of(tmp_path, MAIN % storage)
