"""A substitute for the operator CloudNativePG, with Debian's PostgreSQL."""
import json

from ...podman import base_system
from ...stack import postgres_image
from ..cluster import Kubernetes
from ..control_plane import REGISTRY

NAME = 'plone-postgresql'
CLUSTER = 'clusters.postgresql.cnpg.io/' + NAME
IMAGE = REGISTRY + '/postgresql:17'
DEFINITION = {
    'apiVersion': 'apiextensions.k8s.io/v1', 'kind': 'CustomResourceDefinition',
    'metadata': {'name': 'clusters.postgresql.cnpg.io'},
    'spec': {
        'group': 'postgresql.cnpg.io', 'scope': 'Namespaced',
        'names': {'kind': 'Cluster', 'plural': 'clusters'},
        'versions': [{'name': 'v1', 'served': True, 'storage': True, 'schema': {
            'openAPIV3Schema': {'type': 'object', 'x-kubernetes-preserve-unknown-fields': True}}}]}}
# As under the operator, the site's role owns its database, and has no other rights.
START = '''
export PATH=$PATH:/usr/lib/postgresql/17/bin PGDATA=/run/postgresql/data
initdb --encoding UTF8 --no-sync
echo 'host all all all scram-sha-256' >> $PGDATA/pg_hba.conf
postgres --single postgres <<END
CREATE ROLE plone LOGIN PASSWORD 'plone'
CREATE DATABASE plone OWNER plone
END
exec postgres -c listen_addresses=0.0.0.0
'''
OPERATE = f'''
kubectl wait --for create --timeout 1h {CLUSTER}
uid=$(kubectl get {CLUSTER} --output jsonpath={{.metadata.uid}})
sed s/CLUSTER_UID/$uid/g /run/postgresql.json | kubectl create --filename -
'''


class Operator:

    def __init__(self, kubernetes: Kubernetes) -> None:
        lab = kubernetes.lab
        lab.substitute("a script stands for CloudNativePG, and runs Debian's PostgreSQL in one pod")
        self._kubernetes = kubernetes
        system = base_system()
        packages = lab.with_packages(postgres_image.PACKAGES, system)
        source = lab.machine('image', [packages], online=True, system=system)
        user = int(source.run('id -u postgres'))
        kubernetes.podman.import_image(IMAGE, source.path('/'))
        lab.machines.pop('image').destroy()
        kubernetes.run('podman push ' + IMAGE)
        kubernetes.create(DEFINITION)
        kubernetes.workstation.write('/run/postgresql.json', json.dumps(
            {'apiVersion': 'v1', 'kind': 'List', 'items': _resources(user)}))

    def serve_next_cluster(self) -> None:
        """Start an empty PostgreSQL once Helm has created the Cluster. Helm's hooks wait for it."""
        self._kubernetes.run('(%s) >>/var/log/operator.log 2>&1 &' % OPERATE)


def _resources(user: int) -> list[object]:
    """Return what the Cluster owns, so that Kubernetes deletes it with the Cluster."""
    owner = {'apiVersion': 'postgresql.cnpg.io/v1', 'kind': 'Cluster', 'name': NAME,
             'uid': 'CLUSTER_UID'}
    labels = {'cnpg.io/cluster': NAME}

    def resource(kind: str, suffix: str, **fields: object) -> object:
        metadata = {'name': NAME + suffix, 'labels': labels, 'ownerReferences': [owner]}
        return {'apiVersion': 'v1', 'kind': kind, 'metadata': metadata, **fields}

    container = {
        'name': 'postgres', 'image': IMAGE, 'command': ['bash', '-ec', START],
        'volumeMounts': [{'name': 'data', 'mountPath': '/run/postgresql'}],
        'readinessProbe': {'tcpSocket': {'port': 5432}, 'timeoutSeconds': 60},
        'securityContext': {'runAsNonRoot': True, 'runAsUser': user,
                            'allowPrivilegeEscalation': False, 'capabilities': {'drop': ['ALL']},
                            'seccompProfile': {'type': 'RuntimeDefault'}}}
    return [
        resource('Secret', '-app',
                 stringData={'dbname': 'plone', 'username': 'plone', 'password': 'plone'}),
        resource('Service', '-rw', spec={'selector': labels, 'ports': [{'port': 5432}]}),
        resource('Pod', '-1', spec={'containers': [container], 'terminationGracePeriodSeconds': 1,
                                    'volumes': [{'name': 'data', 'emptyDir': {}}]})]
