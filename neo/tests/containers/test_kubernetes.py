"""deploy/kubernetes."""
import re
import shutil
from collections.abc import Iterator
from typing import Any

import pytest

from ...local.process import Process
from ..consenting import with_yes
from ..pages import text
from ..servers.forwarding import forwarded
from ..servers.s3_server import ADMINISTRATOR
from ..servers.seaweedfs import SeaweedFS
from .engine import APPLICATION, DEPLOY, SLOW, Engine, Load, output, parse, until

OLDEST = '1.28'
OK = 200


def resources() -> dict[str, Any]:
    """Return the resources named `neo` by their kinds, and the others as `KIND/NAME`."""
    return {('%s/%s' % (it['kind'], it['metadata']['name'])).removesuffix('/neo'): it
            for path in (DEPLOY / 'kubernetes').glob('*.yaml') for it in parse(path.read_text())}


def test_schemas() -> None:
    utils = pytest.importorskip('kubernetes_validate.utils')
    found = resources()
    for version in OLDEST, utils.latest_version():
        for resource in found.values():
            assert version.startswith(utils.validate(resource, version, strict=True))
    found['StatefulSet']['spec']['template']['spec']['enableServicelinks'] = False
    with pytest.raises(utils.ValidationError):
        utils.validate(found['StatefulSet'], OLDEST, strict=True)


def test_what_schemas_cannot_check() -> None:
    found = resources()
    service, stateful = found['Service']['spec'], found['StatefulSet']['spec']
    pod = stateful['template']['spec']
    labels = stateful['template']['metadata']['labels']
    spread, = pod['affinity']['podAntiAffinity']['requiredDuringSchedulingIgnoredDuringExecution']
    assert service['selector'] == labels
    for selector in (stateful['selector'], spread['labelSelector'],
                     found['PodDisruptionBudget']['spec']['selector']):
        assert selector == {'matchLabels': labels}
    # The tests below act as Kubernetes does with these settings.
    assert stateful['serviceName'] == found['Service']['metadata']['name']
    assert service['clusterIP'] == 'None' and service['publishNotReadyAddresses']
    assert stateful['podManagementPolicy'] == 'Parallel' and not pod['enableServiceLinks']
    ports = [port for container in pod['containers'] for port in container['ports']]
    assert len({port['containerPort'] for port in ports}) == len(ports)
    assert all({'name': port['name'], 'containerPort': port['port']} in ports
               for port in service['ports'])
    user = pod['securityContext']['runAsUser']
    assert '--uid %d ' % user in (DEPLOY / 'container/Containerfile').read_text()


class Kubernetes:
    """The controllers and kubelets, as far as the manifests need them."""

    def __init__(self, engine: Engine) -> None:
        self.engine, self.resources = engine, resources()
        stateful = self.resources['StatefulSet']
        self.template = stateful['spec']['template']['spec']
        self.containers = {it['name']: it for it in self.template['containers']}
        self.pods = ['%s-%d' % (stateful['metadata']['name'], number)
                     for number in range(stateful['spec']['replicas'])]
        self.running: dict[str, list[Process]] = {}
        typed = re.search(r'create secret generic (\w+) --from-literal=(\w+)=',
                          text('containers.md'))
        assert typed is not None
        secret = engine.volume(typed[1]) / typed[2]
        secret.write_text('0123456789abcdef' * 2)
        secret.chmod(self.template['volumes'][0]['secret']['defaultMode'])

    def run(self, pod: str, container: Any, command: list[str] | None = None,
            template: Any = None) -> Process:
        settings = {'AWS_EC2_METADATA_DISABLED': 'true'}
        for source in container['envFrom']:
            if not source.get('secretRef', {}).get('optional'):
                name = 'ConfigMap/' + source['configMapRef']['name']
                settings |= self.resources[name.removesuffix('/neo')]['data']
        fields = {'status.podIP': self.engine.host(pod).public}
        environment = {**settings, **{
            it['name']: it.get('value') or fields[it['valueFrom']['fieldRef']['fieldPath']]
            for it in container.get('env', ())}}
        shared = {it['name']: it['secret']['secretName']
                  for it in (template or self.template)['volumes'] if 'secret' in it}
        volumes = {it['mountPath']: shared.get(it['name'], '%s-%s' % (it['name'], pod))
                   for it in container['volumeMounts']}
        words = [re.sub(r'\$\((\w+)\)', lambda variable: environment[variable[1]], word)
                 for word in command or container['command']]
        return self.engine.run(pod, words, environment, volumes,
                               container['securityContext'].get('readOnlyRootFilesystem', False))

    def job(self, pod: str, command: list[str] | None = None, name: str = 'neo-backup') -> Process:
        """Run a CronJob, or another command with the same settings."""
        job = self.resources['CronJob/' + name]['spec']['jobTemplate']
        template = job['spec']['template']['spec']
        return self.run(pod, template['containers'][0], command, template)

    def neoctl(self, *arguments: str) -> str:
        return output(self.run(self.pods[0], self.template['containers'][0],
                               ['neoctl', *arguments]))

    def follow(self, heading: str, **meant: str) -> None:
        """Run the neoctl commands of this section of the manual."""
        section = text('containers.md').partition('### %s\n' % heading)[2].partition('\n#')[0]
        commands = re.findall(r'^ *kubectl exec neo-0 -- neoctl (.*)', section, re.M)
        assert commands
        for command in commands:
            self.neoctl(*with_yes(*[meant.get(word, word) for word in command.split()]))

    def create(self, *pods: str) -> None:
        """Start pods at new addresses.  Their names are still missing, or lead to the old ones."""
        for pod in pods:
            self.engine.renumber(pod)
        self.start(*pods)

    def start(self, *pods: str) -> None:
        for pod in pods:
            self.running[pod] = [self.run(pod, it) for it in self.containers.values()]
        until(lambda: all(self.passes(pod, 'livenessProbe') and self.passes(pod, 'startupProbe')
                          for pod in pods), 'the pods are alive')

    def _name(self, pod: str) -> str:
        return '%s.%s' % (pod, self.resources['Service']['metadata']['name'])

    def publish(self, *pods: str) -> None:
        self.engine.network.name({self._name(pod): self.engine.host(pod) for pod in pods})

    def wait_initial_delay(self, pod: str) -> None:
        """Wait for what the delay of the readiness probe is for: the storage has given up the
        cached addresses, and can follow whichever master takes over next."""
        assert self.containers['storage']['readinessProbe']['initialDelaySeconds'] > 30
        storage = dict(zip(self.containers, self.running[pod]))['storage']
        until(lambda: len(set(re.findall(r'joined (M\d+)', storage.log()))) == len(self.pods),
              'the storage has joined all masters')

    def delete(self, *pods: str, is_cached: bool = False) -> None:
        """Stop pods.  A preStop hook only lets the other containers exit first."""
        for has_hook in False, True:
            processes = [process for pod in pods
                         for process, container in zip(self.running[pod], self.containers.values())
                         if ('lifecycle' in container) == has_hook]
            for process in processes:
                assert process.runs, process.tail()
                process.terminate()
            assert [process.wait() for process in processes] == [0] * len(processes)
        for pod in pods:
            del self.running[pod]
            if not is_cached:
                self.engine.network.name({self._name(pod): []})

    def probe(self, pod: str, name: str, kind: str) -> tuple[int, str]:
        request = self.containers[name][kind]['httpGet']
        port, = [it['containerPort'] for it in self.containers[name]['ports']
                 if it['name'] == request['port']]
        return self.engine.get(pod, port, request['path'])

    def passes(self, pod: str, kind: str) -> bool:
        for process in self.running[pod]:
            assert process.runs, process.tail()
        return all(self.probe(pod, name, kind)[0] == OK
                   for name, container in self.containers.items() if kind in container)

    def wait_ready(self, *pods: str) -> None:
        until(lambda: all(self.passes(pod, 'readinessProbe') for pod in pods),
              ', '.join(pods) + ' ready')

    def wait_unready(self, pod: str, reason: str) -> None:
        until(lambda: reason in self.probe(pod, 'storage', 'readinessProbe')[1], reason)
        assert self.passes(pod, 'livenessProbe') and not self.passes(pod, 'readinessProbe')


@pytest.fixture
def bucket(engine: Engine) -> Iterator[None]:
    """Provide the bucket, and the Secret with the files that the manual names."""
    (secret, key, credentials), = re.findall(
        r'create secret generic (\S+) --from-file=(\S+) --from-file=(\S+)', text('containers.md'))
    with SeaweedFS() as store, forwarded(store.endpoint, engine.host('backup').enter):
        store.client().create_bucket(Bucket='backups')
        (engine.volume(secret) / key).write_text('0123456789abcdef' * 4)
        (engine.volume(secret) / credentials).write_text('%sendpoint_url = %s\n' % (
            ADMINISTRATOR.profile('profile neobackup'), store.endpoint))
        yield


@pytest.mark.usefixtures('bucket')
def test_life_of_a_stateful_set(engine: Engine) -> None:
    cluster = Kubernetes(engine)
    cluster.create(*cluster.pods)
    for pod in cluster.pods:
        cluster.wait_unready(pod, 'no primary master')
    cluster.publish(*cluster.pods)
    cluster.wait_ready(*cluster.pods)
    load = Load(lambda: cluster.job('application', [APPLICATION]))
    load.commits()
    until(lambda: '"status": "OK"' in engine.get('neo-1', 9998, '/status')[1], 'the status is OK')
    assert 'any 1 storage, any 1 machine' in cluster.neoctl('print', 'summary')
    stranger = engine.run('stranger', [APPLICATION], {
        **cluster.resources['ConfigMap']['data'], 'NEO_SECRET_FILE': '', 'NEO_WAIT_TIMEOUT': '1s'})

    # A rolling update.  Commits go on without a pod only if the one before it has caught up.
    for pod in reversed(cluster.pods):
        cluster.delete(pod, is_cached=pod == 'neo-1')
        load.commits()
        assert all(cluster.passes(other, 'livenessProbe') for other in cluster.running)
        cluster.create(pod)
        cluster.publish(pod)
        cluster.wait_initial_delay(pod)
        cluster.wait_ready(pod)
    assert stranger.wait() == 70 and 'secret' in stranger.tail(1)

    # A lost volume holds up updates and drains until its copies exist again.
    lost = re.findall(r'^(S\d+) .* neo-1 ', cluster.neoctl('print', 'node', 'storage'), re.M)[0]
    cluster.delete('neo-1')
    shutil.rmtree(engine.volume('data-neo-1'))
    load.commits()
    cluster.create('neo-1')
    cluster.publish('neo-1')
    cluster.wait_unready('neo-1', 'has no partitions')
    cluster.follow('Replace a lost volume', S2=lost)
    cluster.wait_ready(*cluster.pods)
    cluster.delete('neo-2')
    load.commits()

    # All pods go, and return at each other's addresses, to which the cached names still lead.
    load.stop()
    cluster.delete(*cluster.running, is_cached=True)
    hosts = [engine.host(pod) for pod in cluster.pods]
    engine.network.move({host: hosts[number - 1].number for number, host in enumerate(hosts)})
    cluster.start(*cluster.pods)
    cluster.publish(*cluster.pods)
    cluster.wait_ready(*cluster.pods)
    load.resume()

    cluster.create('neo-3')
    cluster.publish('neo-3')
    cluster.wait_unready('neo-3', 'has no partitions')
    cluster.follow('Add a pod')
    cluster.wait_ready('neo-3', *cluster.pods)
    load.commits()

    # All volumes are lost.
    load.stop()
    output(cluster.job('backup'))
    assert 'equals cluster main' in output(cluster.job('backup', name='neo-backup-check'))
    cluster.delete(*cluster.running)
    for pod in cluster.pods:
        shutil.rmtree(engine.volume('data-' + pod))
    cluster.create(*cluster.pods)
    cluster.publish(*cluster.pods)
    cluster.wait_ready(*cluster.pods)
    nightly = cluster.job('backup')
    assert nightly.wait(SLOW) == 1 and 'another cluster' in nightly.log()
    restore, = re.findall(r'create job restore --from=cronjob/(\S+)', text('containers.md'))
    assert cluster.resources['CronJob/' + restore]['spec']['suspend']
    output(cluster.job('backup', name=restore))
    load.resume()
    load.stop()
    cluster.resources['ConfigMap/neo-backup']['data']['BACKUP_URL'] = 's3://backups/main/2'
    assert 'has cluster main up to' in output(cluster.job('backup'))
