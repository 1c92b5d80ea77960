"""deploy/kubernetes. The rehearsal's part `manifests` runs it."""
import re

import pytest

from ... import __version__
from ..forkserver import ROOT
from ..pages import text
from .manifests import resources

DEPLOY = ROOT / 'deploy'
OLDEST = '1.28'
DNS_CACHE_SECONDS = 30


def test_schemas() -> None:
    utils = pytest.importorskip('kubernetes_validate.utils')
    found = resources(DEPLOY)
    for version in OLDEST, utils.latest_version():
        for resource in found.values():
            assert version.startswith(utils.validate(resource, version, strict=True))
    found['StatefulSet']['spec']['template']['spec']['enableServicelinks'] = False
    with pytest.raises(utils.ValidationError):
        utils.validate(found['StatefulSet'], OLDEST, strict=True)


def test_what_schemas_cannot_check() -> None:
    found = resources(DEPLOY)
    service, stateful = found['Service']['spec'], found['StatefulSet']['spec']
    pod = stateful['template']['spec']
    labels = stateful['template']['metadata']['labels']
    spread, = pod['affinity']['podAntiAffinity']['requiredDuringSchedulingIgnoredDuringExecution']
    assert service['selector'] == labels
    for selector in (stateful['selector'], spread['labelSelector'],
                     found['PodDisruptionBudget']['spec']['selector']):
        assert selector == {'matchLabels': labels}
    # The rehearsal acts as Kubernetes does with these settings.
    assert stateful['serviceName'] == found['Service']['metadata']['name']
    assert service['clusterIP'] == 'None' and service['publishNotReadyAddresses']
    assert stateful['podManagementPolicy'] == 'Parallel' and not pod['enableServiceLinks']
    ports = [port for container in pod['containers'] for port in container['ports']]
    assert len({port['containerPort'] for port in ports}) == len(ports)
    assert all({'name': port['name'], 'containerPort': port['port']} in ports
               for port in service['ports'])
    user = pod['securityContext']['runAsUser']
    assert '--uid %d ' % user in (DEPLOY / 'container/Containerfile').read_text()
    assert pod['containers'][-1]['readinessProbe']['initialDelaySeconds'] > DNS_CACHE_SECONDS
    assert found['CronJob/neo-restore']['spec']['suspend']


def test_a_drain_keeps_a_copy_of_the_data() -> None:
    found = resources(DEPLOY)
    stateful = found['StatefulSet']['spec']
    _, master, storage = stateful['template']['spec']['containers']
    settings = {it['name']: it.get('value') for it in master['env'] + storage['env']}
    claim, = stateful['volumeClaimTemplates']
    for container, key in (master, 'NEO_STATE'), (storage, 'NEO_DATABASE'):
        mounts = {it['name']: it['mountPath'] for it in container['volumeMounts']}
        assert settings[key].startswith(mounts[claim['metadata']['name']] + '/')
    assert found['PodDisruptionBudget']['spec']['maxUnavailable'] == 1
    # Each pod counts as a machine, so a new cluster has a copy on each.
    assert settings['NEO_TOPOLOGY'] == '${hostname}' and 'NEO_REPLICAS' not in settings
    assert storage['readinessProbe']['httpGet']['path'] == '/up-to-date'


def test_no_node_is_restarted_because_others_are_down() -> None:
    pod = resources(DEPLOY)['StatefulSet']['spec']['template']['spec']
    assert {it['livenessProbe']['httpGet']['path'] for it in pod['containers']} == {'/live'}


def test_no_pod_waits_until_applications_are_admitted() -> None:
    """The admin node's /ready fails during a restore, which must neither be cut off nor keep the
    pods from being replaced."""
    found = resources(DEPLOY)
    admin, *_ = found['StatefulSet']['spec']['template']['spec']['containers']
    assert admin['command'] == ['neoadmin']
    assert 'readinessProbe' not in admin and 'startupProbe' not in admin
    assert found['Service']['spec']['publishNotReadyAddresses']


def test_a_stopped_backup_job_is_noticed() -> None:
    found = resources(DEPLOY)
    admin = found['StatefulSet']['spec']['template']['spec']['containers'][0]
    assert found['ConfigMap/neo-backup-age']['data'] == {'NEO_BACKUP_MAX_AGE': '26h'}
    # The later source wins, so a site keeps the age that it has put into `neo`.
    assert [source['configMapRef'] for source in admin['envFrom'][:2]] == [
        {'name': 'neo-backup-age', 'optional': True}, {'name': 'neo'}]


def test_the_nodes_require_a_secret() -> None:
    assert resources(DEPLOY)['ConfigMap']['data']['NEO_SECRET_FILE']


def test_all_pods_run_this_release() -> None:
    found = resources(DEPLOY)
    jobs = [it['spec']['jobTemplate'] for it in found.values() if it['kind'] == 'CronJob']
    for owner in found['StatefulSet'], *jobs:
        for container in owner['spec']['template']['spec']['containers']:
            assert container['image'].endswith('/neo:' + __version__.partition('.dev')[0])


def test_the_image_is_named_once() -> None:
    manifests = ''.join(path.read_text() for path in DEPLOY.glob('kubernetes/*.yaml'))
    assert set(re.findall(' image: (.*)', manifests)) == {'registry.example.com/neo'}
    advised = re.findall(r'kubectl ((?:apply|set) [^`\n]*)', text('kubernetes-manifests.md'))
    assert set(advised) == {'apply -k deploy/kubernetes'}
