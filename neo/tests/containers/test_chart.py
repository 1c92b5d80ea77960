"""deploy/helm/neo, as Helm renders it. The rehearsal installs it."""
import json
import os
import re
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
MONITORED = {'podMonitor': True, 'prometheusRule': True, 'labels': {'release': 'prometheus'}}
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
    return run('helm', 'template', release, chart, '--namespace', 'site', '--values', '-',
               given=json.dumps(values))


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


def variables_of(found: dict[str, Any]) -> dict[str, str]:
    container, = pod_of(found['StatefulSet'])['containers']
    return {variable['name']: variable['value'] for variable in container['env']}


def server_settings(found: dict[str, Any], tmp_path: Path,
                    monkeypatch: pytest.MonkeyPatch) -> settings.Settings:
    """Return what neoserver makes of the pod's variables, with its Secrets below `tmp_path`."""
    for name in 'neo/secret', 'neo-backup/backup.key':
        (tmp_path / name).parent.mkdir()
        (tmp_path / name).write_text('5e' * 32)
    monkeypatch.setenv('NEO_CONTAINER', 'yes')
    for name, value in variables_of(found).items():
        value = value.replace('/run/secrets', str(tmp_path))
        monkeypatch.setenv(name, value.replace('${hostname}', 'neo-0'))
    result, hints = settings.read(server_processes.parser().parse_args([]))
    assert hints == []
    return result


@pytest.mark.parametrize('replicas', [1, 3])
def test_schemas(replicas: int) -> None:
    utils = pytest.importorskip('kubernetes_validate.utils')
    of_pod = {'imagePullSecrets': [{'name': 'registry'}], 'nodeSelector': {'disk': 'ssd'},
              'tolerations': [{'operator': 'Exists'}], 'serviceAccountName': 'backups',
              'priorityClassName': 'databases'}
    volume = {'name': 'pager', 'configMap': {'name': 'pager'}}
    mount = {'name': 'pager', 'mountPath': '/opt/pager'}
    found = render('neo', replicas=replicas, envFrom=[{'secretRef': {'name': 'alerts'}}],
                   volume={'storageClass': 'fast'}, extraVolumes=[volume],
                   extraVolumeMounts=[mount], podAnnotations={'note': 'a: "b"'},
                   podLabels={'team': 'web', 'app': 'other'}, certificates='neo-tls', **of_pod)
    for version in OLDEST, utils.latest_version():
        for resource in found.values():
            assert version.startswith(utils.validate(resource, version, strict=True))
    pod = pod_of(found['StatefulSet'])
    assert {key: pod[key] for key in of_pod} == of_pod
    assert volume in pod['volumes'] and mount in pod['containers'][0]['volumeMounts']
    assert found['StatefulSet']['spec']['template']['metadata'] == {
        'annotations': {'note': 'a: "b"'}, 'labels': {'team': 'web', 'app': 'neo'}}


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
    ({'stagingFrom': 'none'}, 'stagingFrom'),
    ({'secret': ''}, 'set `secret` or `certificates`'),
    ({'fullnameOverride': 'neo.site'}, 'a Service cannot be named neo.site'),
    ({'monitoring': {'prometheusRule': True}}, 'needs `monitoring.podMonitor: true`'),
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


def test_an_upgrade_that_reuses_the_previous_defaults_is_told_what_to_do(tmp_path: Path) -> None:
    """`--reuse-values` puts the defaults of the installed chart in place of the new ones."""
    former.unpack(tmp_path, 'deploy/helm/neo/values.yaml')
    chart = shutil.copytree(CHART, tmp_path / 'chart')
    shutil.copy(tmp_path / 'deploy/helm/neo/values.yaml', chart)
    done = template(REQUIRED, chart=chart)
    assert done.returncode == 1
    assert '--reset-then-reuse-values' in done.stderr


def test_two_releases_share_no_name() -> None:
    first, second = render(), render('staging')
    assert first.keys().isdisjoint(second)
    assert second['Service/staging-neo']['spec']['selector'] == {'app': 'staging-neo'}
    assert 'staging-neo-0.staging-neo:' in second['ConfigMap/staging-neo']['data']['NEO_MASTERS']


def test_the_longest_name() -> None:
    assert 'StatefulSet/%s-neo' % ('a' * 48) in render('a' * 48)
    done = template(REQUIRED, 'a' * 49)
    assert done.returncode == 1
    assert 'has 53 characters' in done.stderr


def test_another_release_can_keep_the_names() -> None:
    assert render('a' * 49, fullnameOverride='neo', replicas=3) == render(replicas=3)


def test_the_objects() -> None:
    """The standard role `edit` can create these.  Only three pods have a budget."""
    assert set(render()) == {'ConfigMap', 'Service', 'StatefulSet'}
    found = render(replicas=3, monitoring=MONITORED)
    assert set(found) - set(render()) == {'PodDisruptionBudget', 'PodMonitor', 'PrometheusRule'}
    assert {resource['metadata']['namespace'] for resource in found.values()} == {'site'}


def test_kubernetes_keeps_the_volumes_and_a_majority_of_the_pods() -> None:
    found = render(replicas=3)
    retention = found['StatefulSet']['spec']['persistentVolumeClaimRetentionPolicy']
    assert retention == {'whenDeleted': 'Retain', 'whenScaled': 'Retain'}
    assert found['PodDisruptionBudget']['spec']['maxUnavailable'] == 1
    container, = pod_of(found['StatefulSet'])['containers']
    assert container['readinessProbe']['httpGet']['path'] == '/up-to-date'


def test_the_alerts_are_those_of_the_manual() -> None:
    found = render(monitoring=MONITORED)
    rules = found['PrometheusRule']['spec']['groups'][0]['rules']
    for rule in rules:
        del rule['labels']
    shown = MANUAL.section('monitoring', 'Connect Prometheus').split('# neo.yml')[1].split('```')[0]
    shown = re.sub(r'neo_\w+', r'\g<0>{job="site/neo"}', shown)
    assert rules == pytest.importorskip('yaml').safe_load(shown)['groups'][0]['rules']
    for kind in 'PodMonitor', 'PrometheusRule':
        assert found[kind]['metadata']['labels'] == MONITORED['labels']


def test_a_staging_copy_is_not_told_where_to_back_up() -> None:
    """It has the values of production."""
    variables = variables_of(render(stagingFrom='s3://backups/site'))
    assert variables['NEO_STAGING_FROM'] == 's3://backups/site'
    assert 'NEO_BACKUP' not in variables
    assert variables == variables_of(render(stagingFrom='s3://backups/site', backup={}))
    assert variables['NEO_ENCRYPTION_KEY'] == variables_of(render())['NEO_ENCRYPTION_KEY']


@pytest.mark.parametrize('values, of_server, of_application', [
    ({'env': {'NEO_TLS': 'accept'}}, {'NEO_SECRET_FILE', 'NEO_CERT'}, {'NEO_SECRET_FILE'}),
    ({'env': {'NEO_TLS': 'connect'}}, {'NEO_SECRET_FILE', 'NEO_CERT'}, {'NEO_CERT'}),
    ({'secret': ''}, {'NEO_CERT'}, {'NEO_CERT'}),
])
def test_the_change_to_certificates(values: dict[str, object], of_server: set[str],
                                    of_application: set[str]) -> None:
    found = render('neo', certificates='neo-tls', **values)
    credentials = {'NEO_SECRET_FILE', 'NEO_CERT'}
    assert credentials & variables_of(found).keys() == of_server
    assert credentials & found['ConfigMap']['data'].keys() == of_application
    container, = pod_of(found['StatefulSet'])['containers']
    mounted = {mount['mountPath'] for mount in container['volumeMounts']}
    assert {os.path.dirname(variables_of(found)[name]) for name in of_server} <= mounted


def test_the_platform_can_choose_the_user() -> None:
    ids = dict.fromkeys(['runAsUser', 'runAsGroup', 'fsGroup'])
    context = pod_of(render(podSecurityContext=ids)['StatefulSet'])['securityContext']
    assert context.keys().isdisjoint(ids)
    assert context['runAsNonRoot']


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


def test_the_notes_give_the_backends_only_the_secret_of_a_client() -> None:
    notes = (CHART / 'templates/NOTES.txt').read_text()
    volumes, = [line.strip() for line in notes.splitlines() if 'secretName' in line]
    shown = volumes.replace('{{ .Values.secret | default $name }}', 'neo')
    assert shown == 'volumes: [{name: neo, secret: {secretName: neo-client}}]'


def test_an_empty_list_of_variables() -> None:
    assert render(env=None).keys() == render().keys()
