"""deploy/kubernetes. The rehearsal runs its pods."""
import pytest

from ..forkserver import ROOT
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
