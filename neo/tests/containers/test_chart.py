"""deploy/helm/neo, as Helm renders it. The rehearsal installs it."""
import json
import os
import shutil
import subprocess
import sys
from pathlib import Path
from typing import Any

import pytest

from ...client import environment
from ...scripts import server_processes
from ...server import settings
from .. import former, needs
from ..forkserver import ROOT
from ..rehearsal.manual import Manual

CHART = ROOT / 'deploy/helm/neo'
OLDEST = '1.28'
IMAGE = 'registry.example.com/neo:1'
REQUIRED = {'image': IMAGE, 'backup': {'url': 's3://backups/site'}}
MANUAL = Manual(lambda path: (ROOT / path).read_text())
# tools/install-helm uses the first directory.
PATH = os.pathsep.join([os.path.join(sys.prefix, 'lib/kubernetes-helm/bin'), *os.get_exec_path()])


def run(*command: str | Path, given: str = '') -> subprocess.CompletedProcess[str]:
    needs.need('helm', shutil.which('helm', path=PATH) is not None)
    # Without a configuration, Helm cannot reach the Kubernetes of whoever runs the tests.
    return subprocess.run(command, input=given, capture_output=True, text=True,
                          env={**os.environ, 'PATH': PATH, 'KUBECONFIG': os.devnull})


def template(values: object, release: str = 'neo',
             chart: Path = CHART) -> subprocess.CompletedProcess[str]:
    return run('helm', 'template', release, chart, '--values', '-', given=json.dumps(values))


def parse(text: str) -> dict[str, Any]:
    """Return the resources named `neo` by their kinds, and the others as `KIND/NAME`."""
    return {('%s/%s' % (it['kind'], it['metadata']['name'])).removesuffix('/neo'): it
            for it in pytest.importorskip('yaml').safe_load_all(text)}


def render(release: str = 'neo', **values: object) -> dict[str, Any]:
    done = template(REQUIRED | values, release)
    assert done.returncode == 0, done.stderr
    return parse(done.stdout)


def pod_of(resource: Any) -> Any:
    return resource['spec']['template']['spec']


def server_settings(found: dict[str, Any], tmp_path: Path,
                    monkeypatch: pytest.MonkeyPatch) -> settings.Settings:
    """Return what neoserver makes of the pod's variables, with its Secrets below `tmp_path`."""
    for name in 'neo/secret', 'neo-backup/backup.key':
        (tmp_path / name).parent.mkdir()
        (tmp_path / name).write_text('5e' * 32)
    monkeypatch.setenv('NEO_CONTAINER', 'yes')
    container, = pod_of(found['StatefulSet'])['containers']
    for variable in container['env']:
        value = variable['value'].replace('/run/secrets', str(tmp_path))
        monkeypatch.setenv(variable['name'], value.replace('${hostname}', 'neo-0'))
    result, hints = settings.read(server_processes.parser().parse_args([]))
    assert hints == []
    return result


@pytest.mark.parametrize('replicas', [1, 3])
def test_schemas(replicas: int) -> None:
    utils = pytest.importorskip('kubernetes_validate.utils')
    found = render(replicas=replicas, imagePullSecrets=[{'name': 'registry'}],
                   envFrom=[{'secretRef': {'name': 'alerts'}}], nodeSelector={'disk': 'ssd'},
                   tolerations=[{'operator': 'Exists'}], volume={'storageClass': 'fast'})
    for version in OLDEST, utils.latest_version():
        for resource in found.values():
            assert version.startswith(utils.validate(resource, version, strict=True))
    assert pod_of(found['StatefulSet'])['nodeSelector'] == {'disk': 'ssd'}


@pytest.mark.parametrize('replicas', [1, 3])
def test_server_and_application_accept_their_variables(
        replicas: int, tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    found = render(replicas=replicas, env={'NEO_CLUSTER': 'site', 'NEO_KEEP': '90d'})
    server = server_settings(found, tmp_path, monkeypatch)
    assert server.masters == tuple(('neo-%d.neo' % pod, 10000) for pod in range(replicas))
    assert server.is_alone == (replicas == 1)
    assert server.backup is not None
    assert (str(server.backup.place), server.backup.keep) == ('s3://backups/site', '90d')
    ports = {port for _, port in server.addresses}
    assert {port['port'] for port in found['Service']['spec']['ports']} == ports

    mounted = {'NEO_SECRET_FILE': os.devnull}       # the file has to exist
    application = environment.options(found['ConfigMap']['data'] | mounted)
    assert application['name'] == server.cluster == 'site'
    assert application['master_nodes'] == 'neo-0.neo:10000 neo-1.neo:10000 neo-2.neo:10000'


def test_a_site_without_a_backup_needs_no_secret_for_it(tmp_path: Path,
                                                        monkeypatch: pytest.MonkeyPatch) -> None:
    found = render(backup={'url': 'none'}, secret='staging')
    assert server_settings(found, tmp_path, monkeypatch).backup is None
    assert [volume['secret']['secretName'] for volume in pod_of(found['StatefulSet'])['volumes']
            if 'secret' in volume] == ['staging']


@pytest.mark.parametrize('values, reason', [
    ({'replicas': 2}, 'replicas'),
    ({'replicas': 0}, 'replicas'),
    ({'replicaCount': 3}, 'replicaCount'),
    ({'image': ''}, 'set `image`'),
    ({'backup': {}}, 'set `backup.url`'),
    ({'backup': {'url': '/backup'}}, 'url'),
])
def test_refusals(values: dict[str, object], reason: str) -> None:
    done = template(REQUIRED | values)
    assert done.returncode == 1
    assert reason in done.stderr


def test_it_can_take_over_the_pods_of_the_previous_release(tmp_path: Path) -> None:
    """Kubernetes cannot change these fields, and the names lead to the same claims."""
    former.unpack(tmp_path, 'deploy/kubernetes')
    old = parse((tmp_path / 'deploy/kubernetes/neo.yaml').read_text())['StatefulSet']['spec']
    new = render(replicas=3)['StatefulSet']['spec']
    for key in 'serviceName', 'selector', 'podManagementPolicy', 'volumeClaimTemplates':
        assert new[key] == old[key]


def test_two_releases_share_no_name() -> None:
    first, second = render(), render('staging')
    assert first.keys().isdisjoint(second)
    assert second['Service/staging-neo']['spec']['selector'] == {'app': 'staging-neo'}
    assert 'staging-neo-0.staging-neo:' in second['ConfigMap/staging-neo']['data']['NEO_MASTERS']


def test_only_a_single_pod_has_the_hook_against_shrinking() -> None:
    job = render()['Job/neo-no-shrinking']
    assert job['metadata']['annotations']['helm.sh/hook'] == 'pre-install,pre-upgrade,pre-rollback'
    # With the label of the servers, its pod would count for the disruption budget.
    assert 'metadata' not in job['spec']['template']
    assert set(render(replicas=3)) == {'ConfigMap', 'PodDisruptionBudget', 'Service', 'StatefulSet'}


def test_the_pods_run_as_the_user_of_the_image() -> None:
    user = pod_of(render()['StatefulSet'])['securityContext']['runAsUser']
    text = (ROOT / 'deploy/container/Containerfile').read_text()
    assert '--uid %d ' % user in text and '\nUSER %d\n' % user in text


@pytest.mark.parametrize('release, version', [('2.9', '2.9.0'), ('2.9.1rc2', '2.9.1-rc.2')])
def test_the_published_chart_has_its_image(tmp_path: Path, release: str, version: str) -> None:
    image = 'ghcr.io/example/neo:' + release
    done = run(sys.executable, ROOT / 'tools/package-chart', image, tmp_path)
    assert done.returncode == 0, done.stderr
    done = template({'backup': REQUIRED['backup']}, chart=tmp_path / ('neo-%s.tgz' % version))
    container, = pod_of(parse(done.stdout)['StatefulSet'])['containers']
    assert container['image'] == image


def test_zope_conf_for_plones_chart(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    options = pytest.importorskip('Zope2.Startup.options')
    load = pytest.importorskip('yaml').safe_load
    values = load(MANUAL.listing('kubernetes', "Plone's own chart", 'yaml'))['backend']
    # Plone's chart sets these.
    monkeypatch.setenv('ZOPE_FORM_MEMORY_LIMIT', '5MB')
    monkeypatch.setenv('ZODB_CACHE_SIZE', '50000')
    monkeypatch.setenv('BLOB_CACHE_SIZE', '1gb')
    (tmp_path / 'var').mkdir()
    (tmp_path / 'zope.conf').write_text(values['zopeconf'].replace('/app', str(tmp_path)))
    database, = options.ZopeWSGIOptions(str(tmp_path / 'zope.conf'))().configroot.databases
    arguments = environment.options({}, database.config.storage.config.defaults)
    assert arguments['master_nodes'] == render()['ConfigMap']['data']['NEO_MASTERS']
    assert '>%s ' % arguments['secret_file'] in json.loads(values['command'])[-1]


def test_the_notes_give_the_backends_only_the_secret_of_a_client() -> None:
    notes = (CHART / 'templates/NOTES.txt').read_text()
    volumes, = [line.strip() for line in notes.splitlines() if 'secretName' in line]
    shown = volumes.replace('{{ .Values.secret }}', 'neo')
    assert shown == 'volumes: [{name: neo, secret: {secretName: neo-client}}]'


def test_an_empty_list_of_variables() -> None:
    assert render(env=None).keys() == render().keys()
