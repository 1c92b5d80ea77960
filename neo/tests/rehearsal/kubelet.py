"""Gives the pod templates of deploy/kubernetes to Podman, and adds what Podman leaves out."""
import copy
import json
import re
from itertools import count
from typing import Any

from ..containers.manifests import resources
from .lab import wait_until
from .mishaps import expect
from .podman import Podman

NETWORK, ADDRESS = 'pods', '10.85.0.%d'
GATEWAY = ADDRESS % 1
SUBSTITUTIONS = (
    'the rehearsal creates and deletes the pods of the StatefulSet and of the CronJobs',
    "network aliases stand for the Service, and Podman's volumes for the claims",
    'the rehearsal applies podIP, $(VARIABLES), fsGroup, preStop and the readiness probes',
)


class Kubelet:

    def __init__(self, podman: Podman) -> None:
        self.podman, self.lab, self.machine = podman, podman.lab, podman.machine
        for text in SUBSTITUTIONS:
            self.lab.substitute(text)
        self.resources = resources(self.machine.path('deploy'))
        self.stateful_set = self.resources['StatefulSet']['spec']
        self.containers = self.stateful_set['template']['spec']['containers']
        self.addresses: dict[str, str] = {}
        self._numbers = count(2)
        self.machine.run('podman network create --subnet %s/24 %s' % (ADDRESS % 0, NETWORK))
        self.machine.run('podman tag neo ' + self.containers[0]['image'])

    def create(self, pod: str, address: str = '') -> None:
        """Start a pod of the StatefulSet, by default at a new address."""
        spec = copy.deepcopy(self.stateful_set['template']['spec'])
        for claim in self.stateful_set['volumeClaimTemplates']:
            name = claim['metadata']['name']
            spec['volumes'].append(
                {'name': name, 'persistentVolumeClaim': {'claimName': '%s-%s' % (name, pod)}})
        self._play(pod, spec, address)

    def create_job(self, pod: str, cron_job: str, **changes: Any) -> str:
        """Start the pod of a CronJob, with these changes to its container. Return the container."""
        job = self.resources['CronJob/' + cron_job]['spec']['jobTemplate']
        spec = copy.deepcopy(job['spec']['template']['spec'])
        container, = spec['containers']
        variables = self.resources['ConfigMap/neo-backup']['data']
        container['command'] = [re.sub(r'\$\((\w+)\)', lambda name: variables[name[1]], word)
                                for word in container['command']]
        container.update(changes)
        self.machine.run('podman pod rm --force --ignore ' + pod)
        self._play(pod, spec)
        return '%s-%s' % (pod, container['name'])

    def _play(self, pod: str, spec: Any, address: str = '') -> None:
        address = self.addresses[pod] = address or ADDRESS % next(self._numbers)
        self.lab.say('create the pod %s at %s' % (pod, address))
        for container in spec['containers']:
            _set_address(container, address)
        _hide_temporary_directories(spec)
        documents = [it for it in self.resources.values() if it['kind'] == 'ConfigMap']
        documents.append(dict(apiVersion='v1', kind='Pod', metadata={'name': pod}, spec=spec))
        text = '\n---\n'.join(map(json.dumps, documents))
        # Podman would give all pods the same emptyDir.
        self.machine.write('/run/pod.yaml', text.replace('"tmp"', '"tmp-%s"' % pod))
        self.machine.run('podman kube play --start=false --network %s:ip=%s,alias=%s.%s %s' % (
            NETWORK, address, pod, self.stateful_set['serviceName'], '/run/pod.yaml'))
        for volume in spec['volumes']:
            if 'secret' in volume:
                self.machine.run('chgrp -R %d $(podman volume mount %s)' % (
                    spec['securityContext']['fsGroup'], volume['secret']['secretName']))
        self.machine.run('podman pod start ' + pod)

    def delete(self, *pods: str) -> None:
        """Stop all containers at once, each after its hook."""
        self.lab.say('delete ' + ', '.join(pods))
        stops = {}
        for pod in pods:
            for container in self.containers:
                name = '%s-%s' % (pod, container['name'])
                stops[name] = 'podman stop %s &' % name
                if 'lifecycle' in container:
                    hook = ' '.join(container['lifecycle']['preStop']['exec']['command'])
                    stops[name] = 'podman exec %s %s && %s' % (name, hook, stops[name])
        self.machine.run('\n'.join([*stops.values(), 'wait']))
        for name in stops:
            self.podman.expect_clean_exit(name)
        self.machine.run('podman pod rm --force ' + ' '.join(pods))

    def _probe(self, pod: str, container: Any, kind: str) -> tuple[int, str]:
        """Return curl's exit status, and the answer."""
        request = container[kind]['httpGet']
        ports = {port['name']: port['containerPort'] for port in container['ports']}
        return self.machine.attempt('curl --silent --fail-with-body --max-time %d %s:%d%s' % (
            container[kind]['timeoutSeconds'], self.addresses[pod], ports[request['port']],
            request['path']))

    def _expect_to_pass(self, pod: str, kind: str) -> None:
        for container in self.containers:
            if kind in container:
                status, answer = self._probe(pod, container, kind)
                expect(not status, '%s-%s, %s: %s' % (pod, container['name'], kind, answer))

    def wait_ready(self, *pods: str) -> None:
        def check() -> None:
            for pod in pods:
                for kind in 'startupProbe', 'livenessProbe', 'readinessProbe':
                    self._expect_to_pass(pod, kind)
        wait_until(check)

    def wait_unready(self, pod: str, reason: str) -> None:
        """Wait until the pod is alive, and its storage gives this reason for not being ready."""
        def check() -> None:
            self._expect_to_pass(pod, 'livenessProbe')
            status, answer = self._probe(pod, self.containers[-1], 'readinessProbe')
            expect(status and reason in answer, answer)
        wait_until(check)


def _set_address(container: Any, address: str) -> None:
    for variable in container.get('env', ()):
        if variable.get('valueFrom') == {'fieldRef': {'fieldPath': 'status.podIP'}}:
            del variable['valueFrom']
            variable['value'] = address


def _hide_temporary_directories(spec: Any) -> None:
    """Unlike Kubernetes, Podman mounts writable ones on a read-only root."""
    spec['volumes'].append({'name': 'empty', 'hostPath': {'path': '/srv'}})
    for container in spec['containers']:
        if container['securityContext'].get('readOnlyRootFilesystem'):
            mounts = container['volumeMounts']
            for path in {'/tmp', '/var/tmp'} - {mount['mountPath'] for mount in mounts}:
                mounts.append({'name': 'empty', 'mountPath': path, 'readOnly': True})
