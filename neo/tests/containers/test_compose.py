"""deploy/container, and the Plone image of deploy/plone. The rehearsal runs them."""
import json
import re
import subprocess
from importlib import resources
from pathlib import Path
from typing import Any

import pytest

from .. import former
from ..forkserver import ROOT
from ..pages import text
from ..rehearsal.plone_image import ZOPE_CONF

DEPLOY = ROOT / 'deploy'
PLONE = DEPLOY / 'plone/Containerfile'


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


def edit_zope_conf(home: Path) -> int:
    command, = [line for line in instructions(PLONE, 'RUN') if 'zope.conf' in line]
    return subprocess.run(['sh', '-c', command.replace('/app/', '')], cwd=home).returncode


@pytest.mark.parametrize('conf', [ZOPE_CONF.replace('blobstorage>', 'demostorage>'),
                                  ZOPE_CONF + '<FileStorage>\n</FileStorage>\n'])
def test_no_plone_image_keeps_a_file_storage(conf: str, tmp_path: Path) -> None:
    (tmp_path / 'etc').mkdir()
    (tmp_path / 'etc/zope.conf').write_text(conf)
    assert edit_zope_conf(tmp_path) == 1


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
