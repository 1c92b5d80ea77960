"""Kubernetes with three nodes, and the workstation of its operator.

    with open_kubernetes(lab) as kubernetes:
        kubernetes.push_image('3.0')
        kubernetes.type('kubectl get nodes')
        kubernetes.nodes['node2'].cut_power()
"""
import json
import shlex
from collections.abc import Iterator
from contextlib import contextmanager
from typing import Any

from .. import application
from ..application import Application
from ..lab import Lab, wait_until
from ..podman import Podman
from . import control_plane, node, programs
from .control_plane import REGISTRY, ControlPlane
from .node import PAUSE_IMAGE, VOLUMES, Node

IMAGE = REGISTRY + '/neo'
PUSH_PAUSE_IMAGE = f'''
tar --create --dereference --file /run/pause.tar -C /usr/bin catatonit
podman import --change 'ENTRYPOINT ["/catatonit", "-P"]' /run/pause.tar {PAUSE_IMAGE}
podman push {PAUSE_IMAGE}
'''
STORAGE_CLASS = {
    'apiVersion': 'storage.k8s.io/v1', 'kind': 'StorageClass',
    'metadata': {'name': 'local',
                 'annotations': {'storageclass.kubernetes.io/is-default-class': 'true'}},
    'provisioner': 'kubernetes.io/no-provisioner', 'volumeBindingMode': 'WaitForFirstConsumer'}
LOGS = '''
set +e
kubectl get pods,pvc,nodes -o wide
kubectl get events | tail -n 25
for pod in $(kubectl get pods -o name); do
    echo "---- $pod"
    kubectl logs --request-timeout 10s --all-containers --tail 100 $pod
done
'''


class Kubernetes:
    """`workstation` has Podman, kubectl, Helm, and a checkout in its home directory. `nodes` are
    those that take pods. The namespace enforces the `restricted` profile."""

    def __init__(self, lab: Lab, node_count: int) -> None:
        lab.substitute("one machine has Kubernetes' control plane and DNS, the registry, the bucket"
                       ' and the application, and does not fail by itself')
        lab.substitute('each node has %d local volumes, instead of a provisioner' % len(VOLUMES))
        self.lab = lab
        self._plane = ControlPlane(lab)
        self.bucket = self._plane.bucket
        self.control = Node(lab, control_plane.NAME, self._plane.disks)
        self.nodes = {name: Node(lab, name, {}) for name in node.NAMES[1:node_count + 1]}
        self._all_nodes = [self.control, *self.nodes.values()]
        self.podman = Podman(lab, [programs.from_conda()])
        self.workstation = self.podman.machine
        self.workstation.write('/etc/containers/containers.conf.d/lab.conf',
                               '[engine]\ncompression_level = 1\n')       # for faster pushes
        self.workstation.write('/etc/containers/registries.conf.d/lab.conf',
                               '[[registry]]\nlocation = "%s"\ninsecure = true\n' % REGISTRY)
        for machine in self.workstation, *(each.machine for each in self._all_nodes):
            self._plane.admit(machine)
        self._start()
        self.run(PUSH_PAUSE_IMAGE)

    def _start(self) -> None:
        self._plane.start(self.control.machine)
        for each in self._all_nodes:
            each.start()
        wait_until(lambda: self.run('kubectl get serviceaccount/default'))
        for each in self._all_nodes:
            self.wait_for_node(each.name)
        self.run('kubectl taint node %s node-role.kubernetes.io/control-plane:NoSchedule'
                 % self.control.name)
        self.run('kubectl label namespace default pod-security.kubernetes.io/enforce=restricted')
        self.create(STORAGE_CLASS,
                    *[_volume(name, path) for name in self.nodes for path in VOLUMES])

    def replace(self) -> None:
        """Make a new, empty Kubernetes. Only the workstation, the registry and the bucket stay."""
        for each in self._all_nodes:
            if each.machine.pid:
                each.cut_power()
        for each in self._all_nodes:
            each.replace_disk()
            each.power_on()
        self._start()

    def run(self, script: str) -> str:
        """Run commands on the workstation, and return their output."""
        return self.workstation.run(script)

    def type(self, *commands: str) -> str:
        """The same, but show the commands and their output."""
        return self.lab.type(self.workstation, commands)

    def get(self, what: str) -> Any:
        return json.loads(self.run('kubectl get --output json ' + what))

    def create(self, *resources: object) -> None:
        self.workstation.write('/run/resources.json', json.dumps(
            {'apiVersion': 'v1', 'kind': 'List', 'items': resources}))
        self.run('kubectl create --filename /run/resources.json')

    def wait_for_node(self, name: str) -> None:
        wait_until(lambda: self.run('kubectl wait --for condition=Ready node/' + name))

    def node_of(self, pod: str) -> Node:
        return self.nodes[self.get('pod/' + pod)['spec']['nodeName']]

    def push_image(self, tag: str) -> None:
        """Build the workstation's checkout, and push it as IMAGE with this tag."""
        self.run('make image; podman push neo ' + shlex.quote('%s:%s' % (IMAGE, tag)))

    def application(self, image: str) -> Application:
        """Return an application in a pod that uses the ConfigMap and the client's Secret."""
        def log() -> str:
            return self.control.machine.run("cut -d ' ' -f 4- /var/log/application.log")

        def launch() -> None:
            self.create(_application_pod(image))
            # A second link keeps the log, with its last lines, after the pod is gone.
            wait_until(lambda: self.control.machine.run(
                'ln -f /var/log/pods/default_application_%s/*/0.log /var/log/application.log'
                % self.get('pod/application')['metadata']['uid']))

        return Application(self.lab, launch,
                           lambda: self.run('kubectl delete pod application'), log)

    def start_pod(self, name: str, image: str, command: list[str]) -> None:
        """Run another program with the settings of the application."""
        self.create(_application_pod(image, name, command))

    def try_application(self, image: str) -> str:
        """Start the application, and return its output once it has failed or has connected."""
        def read() -> str:
            return self.run("kubectl logs application | grep -A 99 -E '^(found|Traceback)'")

        self.create(_application_pod(image))
        wait_until(read)
        # The last lines of a traceback may be on their way.
        self.workstation.attempt(
            'kubectl wait --for jsonpath={.status.phase}=Failed pod/application')
        output = read()
        self.run('kubectl delete pod application')
        return output


def _volume(node_name: str, path: str) -> object:
    on_node = {'key': 'kubernetes.io/hostname', 'operator': 'In', 'values': [node_name]}
    return {
        'apiVersion': 'v1', 'kind': 'PersistentVolume',
        'metadata': {'name': '%s-%s' % (node_name, path.rpartition('/')[2])},
        'spec': {
            'storageClassName': 'local', 'capacity': {'storage': '100Gi'},
            'accessModes': ['ReadWriteOnce'], 'local': {'path': path},
            'nodeAffinity': {'required': {'nodeSelectorTerms': [{'matchExpressions': [on_node]}]}}}}


def _application_pod(image: str, name: str = 'application',
                     command: list[str] = application.COMMAND) -> object:
    container = {
        'name': 'application', 'image': image, 'command': command,
        'envFrom': [{'configMapRef': {'name': 'neo'}}],
        'env': [{'name': 'AWS_EC2_METADATA_DISABLED', 'value': 'true'}],
        'volumeMounts': [{'name': 'neo', 'mountPath': '/run/secrets/neo'}],
        # Without `runAsUser`, the kubelet starts it only if the image's user is a number.
        'securityContext': {'runAsNonRoot': True, 'allowPrivilegeEscalation': False,
                            'capabilities': {'drop': ['ALL']},
                            'seccompProfile': {'type': 'RuntimeDefault'}}}
    return {
        'apiVersion': 'v1', 'kind': 'Pod', 'metadata': {'name': name},
        'spec': {'nodeName': control_plane.NAME, 'restartPolicy': 'Never',
                 'terminationGracePeriodSeconds': 1, 'containers': [container],
                 'volumes': [{'name': 'neo', 'secret': {'secretName': 'neo-client'}}]}}


@contextmanager
def open_kubernetes(lab: Lab, node_count: int = 3) -> Iterator[Kubernetes]:
    kubernetes = Kubernetes(lab, node_count)
    try:
        yield kubernetes
    except Exception:
        print(kubernetes.workstation.attempt(LOGS)[1])
        raise
