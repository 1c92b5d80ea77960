"""Kubernetes' control plane and its DNS. Their machine also has a registry and a bucket."""
import json
import secrets

from ..cache import call, require
from ..lab import Lab, wait_until
from ..machine import Machine
from .programs import in_background

NAME = 'control'
REGISTRY, STORE = 'registry.example.com', 's3.example.com'
BUCKET = 'backups'
STORE_USER = STORE_PASSWORD = 'rehearsal'
KUBECONFIG = '/root/.kube/config'
DAEMONS = {
    'etcd': '--data-dir /var/lib/etcd --unsafe-no-fsync',
    'kube-apiserver': '''
        --etcd-servers http://127.0.0.1:2379 --advertise-address {address}
        --tls-cert-file /srv/cert --tls-private-key-file /srv/key --token-auth-file /srv/tokens
        --authorization-mode RBAC --service-account-issuer rehearsal
        --service-account-key-file /srv/cert --service-account-signing-key-file /srv/key
        --service-cluster-ip-range 10.96.0.0/16 --kubelet-preferred-address-types InternalIP''',
    'docker-registry': 'serve /srv/registry.json',
    'minio': 'server --quiet --address :9000 /srv/store',
}
# These exit if the API server does not answer soon enough.
LATER_DAEMONS = {
    'kube-controller-manager': '''
        --kubeconfig {kubeconfig} --leader-elect=false --root-ca-file /srv/cert
        --service-account-private-key-file /srv/key''',
    'kube-scheduler': '--kubeconfig {kubeconfig} --leader-elect=false',
    'coredns': '-conf /srv/Corefile',
}
STORE_SETTINGS = {'MINIO_ROOT_USER': STORE_USER, 'MINIO_ROOT_PASSWORD': STORE_PASSWORD,
                  'MINIO_UPDATE': 'off', 'MINIO_BROWSER': 'off', 'MINIO_SCANNER_SPEED': 'slowest'}
REGISTRY_SETTINGS = {'version': '0.1', 'http': {'addr': ':80'},
                     'storage': {'filesystem': {'rootdirectory': '/srv/registry'}}}
# The times are kubeadm's: answers are kept for 30 s, also the negative ones.
COREFILE = '''
cluster.local {{
    kubernetes cluster.local {{
        kubeconfig {kubeconfig} rehearsal
        ttl 30
    }}
    cache 30
}}
{store} {{
    hosts
}}
. {{
    template ANY ANY {{
        rcode NXDOMAIN
    }}
}}
'''


class ControlPlane:

    def __init__(self, lab: Lab) -> None:
        self._lab = lab
        self.address = lab.address(NAME)
        self.bucket = lab.directory / 'store' / BUCKET      # MinIO has a directory for each prefix
        self.bucket.mkdir(parents=True)
        self.disks = {'/srv/store': self.bucket.parent}
        self._token = secrets.token_hex()
        self._cert = lab.directory / 'kubernetes.crt'
        self._key = lab.directory / 'kubernetes.key'
        require('openssl', 'openssl')
        call('openssl', 'req', '-x509', '-newkey', 'rsa:2048', '-nodes', '-subj', '/CN=rehearsal',
             '-addext', 'subjectAltName=IP:%s,IP:10.96.0.1' % self.address,
             '-keyout', self._key, '-out', self._cert)

    def admit(self, machine: Machine) -> None:
        """Give a machine the administrator's credentials."""
        cluster = {'server': 'https://%s:6443' % self.address,
                   'certificate-authority': '/srv/cert'}
        context = {'cluster': 'rehearsal', 'user': 'admin'}
        machine.write('/srv/cert', self._cert.read_text())
        machine.write(KUBECONFIG, json.dumps({
            'apiVersion': 'v1', 'kind': 'Config', 'current-context': 'rehearsal',
            'clusters': [{'name': 'rehearsal', 'cluster': cluster}],
            'users': [{'name': 'admin', 'user': {'token': self._token}}],
            'contexts': [{'name': 'rehearsal', 'context': context}]}), 0o600)

    def start(self, machine: Machine) -> None:
        for name in REGISTRY, STORE:
            machine.run('ip address add %s/24 dev eth0' % self._lab.address(name))
        machine.write('/srv/key', self._key.read_text(), 0o600)
        machine.write('/srv/tokens', '%s,admin,1,system:masters\n' % self._token, 0o600)
        machine.write('/srv/registry.json', json.dumps(REGISTRY_SETTINGS))
        machine.write('/srv/Corefile', COREFILE.format(kubeconfig=KUBECONFIG, store=STORE))
        machine.environment |= STORE_SETTINGS
        self._start(machine, DAEMONS)
        wait_until(lambda: machine.run('kubectl get --raw /readyz'))
        self._start(machine, LATER_DAEMONS)

    def _start(self, machine: Machine, daemons: dict[str, str]) -> None:
        for name, arguments in daemons.items():
            machine.run(in_background(
                name, arguments.format(address=self.address, kubeconfig=KUBECONFIG)))
