"""A second site, on a platform with rules: its operator has only the role `edit`, its pods get a
user without a name, and a tool applies what `helm template` prints."""
import json
import shlex

import yaml

from ..lab import wait_until
from ..mishaps import expect
from .control_plane import KUBECONFIG
from .site import INSTALL, PAGE, Site

NAMESPACE = 'tenant'
USER = 1000650000
PREPARE = f'''
kubectl create namespace {NAMESPACE}
kubectl label namespace {NAMESPACE} pod-security.kubernetes.io/enforce=restricted
kubectl -n {NAMESPACE} create rolebinding edit --clusterrole edit --user developer
kubectl -n {NAMESPACE} create secret generic blobs \\
    --from-literal AWS_ACCESS_KEY_ID=blobs --from-literal AWS_SECRET_ACCESS_KEY=blobs
mkdir {NAMESPACE}
cp backup-aws.conf {NAMESPACE}
ln -s ~/deploy {NAMESPACE}
'''
COMMIT = '''
import os, ZODB
from neo.client.Storage import Storage
storage = Storage('neo-0.neo:10000', 'main', secret_file=os.environ['NEO_SECRET_FILE'])
with ZODB.DB(storage).transaction() as connection:
    connection.root.pod = os.uname().nodename
'''
AS_DEVELOPER = f'cd {NAMESPACE}; export KUBECONFIG=$PWD/kubeconfig; '


def _commit_and_back_up(site: Site) -> None:
    in_pod = f'kubectl -n {NAMESPACE} exec neo-0 -- '
    wait_until(lambda: site.kubernetes.run(in_pod + 'neoctl print summary --check'))
    site.kubernetes.run(in_pod + 'python3 -c ' + shlex.quote(COMMIT))
    wait_until(lambda: site.kubernetes.run(in_pod + 'neoctl restore --in-place -n'))


def install(site: Site) -> None:
    kubernetes = site.kubernetes
    kubernetes.run(PREPARE)
    configuration = json.loads(kubernetes.run('cat ' + KUBECONFIG))
    configuration['users'][0]['user']['as'] = 'developer'
    configuration['contexts'][0]['context']['namespace'] = NAMESPACE
    kubernetes.workstation.write(NAMESPACE + '/kubeconfig', json.dumps(configuration), 0o600)
    site.lab.substitute("values give the pods the ids that OpenShift's admission would give them")
    kubernetes.workstation.write(NAMESPACE + '/neo.yaml', yaml.safe_dump(site.values | {
        'replicas': 1, 'backup': {'url': 's3://backups/' + NAMESPACE},
        'envFrom': [{'secretRef': {'name': 'blobs'}}],      # must not sign the backup's requests
        'podSecurityContext': {'runAsUser': USER, 'runAsGroup': None, 'fsGroup': USER}}))

    kubernetes.type(*[AS_DEVELOPER + command
                      for command in site.lab.manual.block(PAGE, INSTALL, 1)])
    _commit_and_back_up(site)
    user = kubernetes.run(f'kubectl -n {NAMESPACE} exec neo-0 -- id -u')
    expect(int(user) == USER, 'the pod runs as ' + user)

    # The context of these commands has the namespace of the first site.
    kubernetes.type(
        AS_DEVELOPER + site.command('Uninstall', 'helm'),
        f'helm template neo deploy/helm/neo -n {NAMESPACE} -f {NAMESPACE}/neo.yaml'
        ' | kubectl apply -f -',
        f'timeout 600 kubectl -n {NAMESPACE} rollout status statefulset/neo')
    _commit_and_back_up(site)
    kubernetes.run('kubectl delete namespace ' + NAMESPACE)
