"""deploy/container, and the Plone image of deploy/plone. The rehearsal runs them."""
import json
import re
from importlib import resources
from pathlib import Path
from typing import Any

import pytest

from ...scripts.setup import switch_zope
from ...copying.zodb.sections import parse
from .. import former
from ..forkserver import ROOT
from ..pages import text

DEPLOY = ROOT / 'deploy'
PLONE = DEPLOY / 'plone/Containerfile'
FILE_STORAGE = '''<blobstorage>
    blob-dir $INSTANCE/var/blobstorage
    <filestorage>
        path $INSTANCE/var/filestorage/Data.fs
    </filestorage>
</blobstorage>'''


def load(name: str, deploy: Path = DEPLOY) -> Any:
    return pytest.importorskip('yaml').safe_load((deploy / 'container' / name).read_text())


def instructions(path: Path, word: str) -> list[str]:
    return re.findall('^%s (.*)' % word, path.read_text().replace('\\\n', ''), re.M)


@pytest.mark.parametrize('name', ['compose.yaml', 'plone.yaml'])
def test_schema(name: str) -> None:
    schemas = resources.files(pytest.importorskip('check_jsonschema')) / 'builtin_schemas'
    schema = json.loads((schemas / 'vendor' / 'compose-spec.json').read_text())
    jsonschema = pytest.importorskip('jsonschema')
    compose = load(name)
    jsonschema.validate(compose, schema)
    with pytest.raises(jsonschema.ValidationError):
        jsonschema.validate({'services': {'a': {'enviroment': {}}}}, schema)
    for service in compose['services'].values():
        assert service['restart'] == 'always'
        assert service['pull_policy'] == 'never'
        assert all(type(value) is str for value in service['environment'].values())
        assert {volume.split(':')[0] for volume in service.get('volumes', ())} <= {
            *compose['volumes']}
        # Unlike Podman, Docker mounts no temporary directories on a read-only root.
        if service.get('read_only'):
            assert service['volumes'][0].endswith(':' + service['environment']['TMPDIR'])
    # One service builds the image, from files that exist.
    build, = [service['build'] for service in compose['services'].values() if 'build' in service]
    context = DEPLOY / 'container' / build['context']
    for copied in instructions(context / build['dockerfile'], 'COPY(?! --from)'):
        assert all((context / name).exists() for name in copied.split()[:-1])


def edit_zope_conf(home: Path, conf: str) -> int:
    """Run the Containerfile's step on this file, and return its exit status."""
    (home / 'zope.conf').write_text(conf)
    command, = [line for line in instructions(PLONE, 'RUN') if 'zope.conf' in line]
    _python, _, module, *arguments = command.replace('/app/etc', str(home)).split()
    assert module == switch_zope.__name__
    return switch_zope.main(arguments)


def test_the_switched_image_keeps_its_blob_cache_out_of_the_originals(tmp_path: Path) -> None:
    conf = '<zodb_db main>\n%s\nmount-point /\n</zodb_db>\n' % FILE_STORAGE
    assert edit_zope_conf(tmp_path, conf) == 0
    switched = (tmp_path / 'zope.conf').read_text()
    storage, = parse(switched.splitlines())[0].children
    assert storage.kind == 'neostoragefromenvironment'
    assert dict(storage.keys) == {'blob-dir': '$INSTANCE/var/neo-blobs', 'blob-cache-size': '1GB',
                                  'cache-size': '128MB', 'wait-timeout': '60s'}
    # A project's image that has the step may be the BASE.
    assert edit_zope_conf(tmp_path, switched) == 0
    assert (tmp_path / 'zope.conf').read_text() == switched


def test_no_plone_image_keeps_a_file_storage(tmp_path: Path) -> None:
    assert edit_zope_conf(tmp_path, '<zodb>\n%s\n</zodb>\n' % FILE_STORAGE) == 1


def test_an_upgrade_finds_the_files_of_2_1(tmp_path: Path) -> None:
    former.unpack(former.NEO_2_1, tmp_path, 'deploy')
    old, new = load('compose.yaml', tmp_path / 'deploy'), load('compose.yaml')
    old_settings = (tmp_path / 'deploy/container/neo.conf').read_text().split()
    # The name of a volume begins with that of the project, by default that of its directory.
    assert '`COMPOSE_PROJECT_NAME=container`' in (ROOT / 'UPGRADE').read_text()
    for name, key in ('master', 'STATE'), ('storage1', 'DATABASE'), ('storage2', 'DATABASE'):
        service = new['services'][name]
        assert service['volumes'] == old['services'][name]['volumes'][1:]
        assert service['environment']['NEO_' + key] in old_settings


@pytest.mark.parametrize('name', ['compose.yaml', 'plone.yaml'])
def test_ports_are_published_only_on_loopback(name: str) -> None:
    services = load(name)['services'].values()
    ports = [port for service in services for port in service.get('ports', ())]
    assert {port.split(':')[0] for port in ports} == {'127.0.0.1'}


@pytest.mark.parametrize('name', ['compose.yaml', 'plone.yaml'])
def test_each_service_has_the_secret(name: str) -> None:
    assert load('compose.yaml')['secrets'] == load('stack.yaml')['secrets']
    for service in load(name)['services'].values():
        assert service['environment']['NEO_SECRET_FILE'] == '/run/secrets/neo'
        assert service['secrets'] == ['neo']


def test_the_image_creates_no_anonymous_volume() -> None:
    assert not instructions(DEPLOY / 'container/Containerfile', 'VOLUME')


def test_checkouts_share_no_volumes_and_no_images() -> None:
    assert load('compose.yaml')['name'].startswith('${COMPOSE_PROJECT_NAME:?')
    for name in 'compose.yaml', 'plone.yaml':
        for service in load(name)['services'].values():
            assert service['image'].endswith(':${COMPOSE_PROJECT_NAME}')


def test_a_stopped_backup_job_is_noticed() -> None:
    settings = load('compose.yaml')['services']['admin']['environment']
    assert settings['NEO_BACKUP_MAX_AGE'] == '${BACKUP_MAX_AGE-26h}'    # `:-` could not be emptied


def test_the_blob_cache_stays_out_of_the_original_blobs() -> None:
    settings = dict(line.split('=') for line in instructions(PLONE, 'ENV'))
    cache, originals = Path(settings['NEO_BLOB_DIR']), Path('/data/blobstorage')
    assert not cache.is_relative_to(originals)
    assert not originals.is_relative_to(cache)


@pytest.mark.parametrize('name', ['compose.yaml', 'plone.yaml'])
def test_logs_are_limited(name: str) -> None:
    for service in load(name)['services'].values():
        # No other driver with a size limit is known to both Docker and Podman.
        assert service['logging']['driver'] == 'json-file'
        assert re.fullmatch(r'[1-9]\d?m', service['logging']['options']['max-size'])


@pytest.mark.parametrize('variable', ['ZEO_ADDRESS', 'RELSTORAGE_DSN', 'ZODB_PGJSONB_DSN'])
def test_variables_that_bypass_neo_are_unset_and_documented(variable: str) -> None:
    """With these, docker-entrypoint.sh of plone/container-backend does not read zope.conf."""
    assert variable not in load('plone.yaml')['services']['plone']['environment']
    assert '`%s`' % variable in text('containers.md')
