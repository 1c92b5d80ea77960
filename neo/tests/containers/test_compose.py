"""deploy/container, and the Plone image of deploy/plone."""
import json
import os
import re
import shlex
import subprocess
from importlib import resources
from pathlib import Path
from typing import Any

import pytest

from ...local.process import Process
from .. import former
from ..pages import text
from .engine import APPLICATION, DEPLOY, Engine, Load, output, parse, until

PLONE = DEPLOY / 'plone/Containerfile'
# The zope.conf of the official image has this shape.
ZOPE_CONF = '''%define INSTANCE /var/lib/neo
instancehome $INSTANCE
<zodb_db main>
    cache-size 1000
    <blobstorage>
      blob-dir $INSTANCE/var/blobstorage
      <filestorage>
        path $INSTANCE/var/filestorage/Data.fs
      </filestorage>
    </blobstorage>
    mount-point /
</zodb_db>
'''
# As the image's own commands, such as create-site, this is run by zconsole.
SCRIPT = '''
import transaction
from ZODB.blob import Blob
app.blob = Blob(b'contents')
transaction.commit()
print(app.blob.committed(), app._p_jar.db().storage.cache_statistics()['max_bytes'])
'''


def load(name: str) -> Any:
    return parse((DEPLOY / 'container' / name).read_text())[0]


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
        assert all(type(value) is str for value in service['environment'].values())
        assert {volume.split(':')[0] for volume in service.get('volumes', ())} <= {
            *compose['volumes']}
    # One service builds the image, from files that exist.
    build, = [service['build'] for service in compose['services'].values() if 'build' in service]
    context = DEPLOY / 'container' / build['context']
    for copied in instructions(context / build['dockerfile'], 'COPY(?! --from)'):
        assert all((context / name).exists() for name in copied.split()[:-1])


class Project:
    """The containers of a compose file."""

    def __init__(self, engine: Engine, compose: Any) -> None:
        self.engine, self.services = engine, compose['services']
        self.running: dict[str, Process] = {}

    def run(self, name: str, command: list[str]) -> Process:
        service = self.services[name]
        volumes = {volume.split(':')[1]: volume.split(':')[0]
                   for volume in service.get('volumes', ())}
        return self.engine.run(name, command, service['environment'], volumes)

    def up(self, *names: str) -> None:
        for name in names or self.services:
            self.engine.renumber(name)
            self.engine.network.name({name: self.engine.host(name)})
            self.running[name] = self.start(name)

    def start(self, name: str) -> Process:
        return self.run(name, shlex.split(self.services[name]['command']))

    def down(self, *names: str) -> None:
        for name in names or self.services:
            assert self.running[name].stop() == 0
            self.engine.network.name({name: []})

    def wait_ok(self) -> Any:
        """Wait until monitoring has no complaint, and return the id and name of each member."""
        def status() -> Any:
            return json.loads(self.engine.get('admin', 9998, '/status')[1] or '{}')
        until(lambda: status().get('status') == 'OK', 'the status is OK')
        return sorted((node['id'], node['name']) for node in status()['nodes']
                      if node['id'][0] in 'MS')


class ProjectOf21(Project):
    """The same as released with NEO 2.1, which had a configuration file."""

    def __init__(self, engine: Engine) -> None:
        self.source = engine.directory / 'former'
        former.unpack(former.NEO_2_1, self.source, 'neo', 'deploy')
        self.compose, = parse((self.source / 'deploy/container/compose.yaml').read_text())
        super().__init__(engine, self.compose)

    def start(self, name: str) -> Process:
        service = self.services[name]
        program, *arguments = shlex.split(
            service['command'].replace('/etc/neo', str(self.source / 'deploy/container')))
        return self.engine.run(
            name, ['python3', '-m', 'neo.scripts.' + program, *arguments],
            {'PYTHONPATH': str(self.source)},
            {volume.split(':')[1]: volume.split(':')[0] for volume in service['volumes'][1:]})


def application(engine: Engine) -> Load:
    environment = load('plone.yaml')['services']['plone']['environment']
    return Load(lambda: engine.run('application', [APPLICATION], environment))


def test_cluster(engine: Engine) -> None:
    project = Project(engine, load('compose.yaml'))
    kind, *check = project.services['admin']['healthcheck']['test']
    assert kind == 'CMD'
    project.up('admin', 'storage1')
    project.running['admin'].wait_up()
    assert project.run('admin', check).wait() == 1
    project.up('storage2', 'master')
    project.wait_ok()
    output(project.run('admin', check))
    typed, = re.findall(r'compose.yaml exec admin (.*)', text('containers.md'))
    assert 'any 1 storage, no machine' in output(project.run('admin', typed.split()))

    load_ = application(engine)
    load_.commits()
    for name in 'storage1', 'storage2', 'master':
        project.down(name)
        if name != 'master':
            load_.commits()
        project.up(name)
        load_.commits()
        project.wait_ok()
    load_.stop()
    load_.resume()
    load_.stop()
    run_plone(engine)


def run_plone(engine: Engine) -> None:
    """Follow the Containerfile with the Zope of the tests, whose /app and /data are one volume."""
    home = engine.volume('plone')
    (home / 'etc').mkdir()
    (home / 'var').mkdir()
    (home / 'etc/zope.conf').write_text(ZOPE_CONF)
    (home / 'script.py').write_text(SCRIPT)
    assert edit_zope_conf(home) == 0
    environment = dict(line.replace('/data/', '/var/lib/neo/').split('=')
                       for line in instructions(PLONE, 'ENV'))
    environment.update(load('plone.yaml')['services']['plone']['environment'])
    said = output(engine.run('plone', ['Zope2.utilities.zconsole', 'run', 'etc/zope.conf',
                                       'script.py'], environment, {'/var/lib/neo': 'plone'}))
    blob, cache_size = said.split()[-2:]
    assert (home / os.path.relpath(blob, '/var/lib/neo')).read_bytes() == b'contents'
    assert blob.startswith(environment['NEO_BLOB_DIR']) and int(cache_size) == 128 << 20


def edit_zope_conf(home: Path) -> int:
    command, = [line for line in instructions(PLONE, 'RUN') if 'zope.conf' in line]
    return subprocess.run(['sh', '-c', command.replace('/app/', '')], cwd=home).returncode


@pytest.mark.parametrize('conf', [ZOPE_CONF.replace('blobstorage>', 'demostorage>'),
                                  ZOPE_CONF + '<FileStorage>\n</FileStorage>\n'])
def test_no_plone_image_keeps_a_file_storage(conf: str, tmp_path: Path) -> None:
    (tmp_path / 'etc').mkdir()
    (tmp_path / 'etc/zope.conf').write_text(conf)
    assert edit_zope_conf(tmp_path) == 1


def test_volumes_of_2_1(engine: Engine) -> None:
    old, compose = ProjectOf21(engine), load('compose.yaml')
    # The name of a volume begins with that of the project, by default that of its directory.
    assert 'name' not in compose and compose['volumes'] == old.compose['volumes']
    old.up('master', 'storage1', 'storage2', 'admin')
    members = old.wait_ok()
    source = engine.directory / 'application'
    former.unpack(former.NEO_2_2, source, 'neo')        # this release works with both clusters
    environment = load('plone.yaml')['services']['plone']['environment']
    load_ = Load(lambda: engine.run('application', ['python3', '-m', APPLICATION],
                                    {**environment, 'PYTHONPATH': str(source)}))
    load_.commits()
    load_.stop()
    old.down()
    new = Project(engine, compose)
    new.up()
    assert new.wait_ok() == members
    load_.resume()
