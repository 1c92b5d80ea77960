"""The volumes, the credentials and the monitoring of a running site. No commit may fail."""
import base64

import yaml

from ..mishaps import expect
from .changes import UPDATE
from .site import PAGE, PODS, Site

ENLARGE = 'Enlarge the volumes'
METRICS = 'Connect Prometheus'
BUCKET_KEY = "Rotate the bucket's key"
SECRET = 'Rotate the secret'
CERTIFICATES = 'Use certificates'
GROUP = 'monitoring.coreos.com'
ROUNDS = 1800.0         # seconds, for a block that replaces all pods several times


def _values(site: Site, heading: str) -> dict[str, object]:
    return dict(yaml.safe_load(site.lab.manual.listing(PAGE, heading, 'yaml')))


def _paste(site: Site, heading: str, *numbers: int) -> None:
    """Paste these blocks into one shell."""
    script = ''.join(site.lab.manual.script(PAGE, heading, number) for number in numbers)
    site.lab.say(script)
    print(site.kubernetes.workstation.run(script, ROUNDS))


def _restart_application(site: Site) -> None:
    site.application.stop()
    site.application.start()


def enlarge(site: Site) -> None:
    site.lab.substitute('the storage class accepts a larger claim, but no volume grows')
    site.kubernetes.run("kubectl patch storageclass local -p '{\"allowVolumeExpansion\": true}'")
    pods = [pod['metadata']['uid'] for pod in site.kubernetes.get('pods -l app=neo')['items']]
    site.save(volume={'size': '20Gi'})
    site.expect_refusal(site.command(UPDATE, 'helm'), '--cascade=orphan')
    with site.application.undisturbed('the enlargement'):
        site.follow(ENLARGE)
    claims = site.kubernetes.get('pvc -l app=neo')['items']
    claims += site.kubernetes.get('statefulset/neo')['spec']['volumeClaimTemplates']
    sizes = {claim['spec']['resources']['requests']['storage'] for claim in claims}
    expect(sizes == {'20Gi'}, 'the claims have the sizes %s' % sizes)
    kept = [pod['metadata']['uid'] for pod in site.kubernetes.get('pods -l app=neo')['items']]
    expect(kept == pods, 'a pod was replaced')


def _definition(kind: str) -> object:
    plural = kind.lower() + 's'
    anything = {'type': 'object', 'x-kubernetes-preserve-unknown-fields': True}
    return {
        'apiVersion': 'apiextensions.k8s.io/v1', 'kind': 'CustomResourceDefinition',
        'metadata': {'name': '%s.%s' % (plural, GROUP)},
        'spec': {'group': GROUP, 'scope': 'Namespaced', 'names': {'kind': kind, 'plural': plural},
                 'versions': [{'name': 'v1', 'served': True, 'storage': True,
                               'schema': {'openAPIV3Schema': anything}}]}}


def monitor(site: Site) -> None:
    site.lab.substitute('curl follows the PodMonitor, instead of the Prometheus Operator')
    site.kubernetes.create(_definition('PodMonitor'), _definition('PrometheusRule'))
    site.kubernetes.run('kubectl wait --for condition=Established crd --all')
    site.save(**_values(site, METRICS))
    site.follow(UPDATE)
    site.kubernetes.get('prometheusrule/neo')
    wanted = site.kubernetes.get('podmonitor/neo')['spec']
    endpoint, = wanted['podMetricsEndpoints']
    selector = ','.join('%s=%s' % label for label in wanted['selector']['matchLabels'].items())
    pods = site.kubernetes.get('pods -l ' + selector)['items']
    expect(len(pods) == site.values['replicas'], 'the PodMonitor selects %d pods' % len(pods))
    for pod in pods:
        port, = [port['containerPort'] for port in pod['spec']['containers'][0]['ports']
                 if port['name'] == endpoint['port']]
        metrics = site.kubernetes.control.machine.run(
            'curl --fail %s:%d%s' % (pod['status']['podIP'], port, endpoint['path']))
        expect('\nneo_status 0' in metrics, metrics)
    # A later step begins a Kubernetes without these definitions.
    site.save(monitoring={})
    site.follow(UPDATE)


def rotate_bucket_key(site: Site) -> None:
    site.lab.substitute("the bucket's key changes into a wrong one, and back")
    site.kubernetes.run("sed -i '/secret_access_key/s/$/-wrong/' backup-aws.conf")
    with site.application.undisturbed("the rotation of the bucket's key"):
        script = site.lab.manual.script(PAGE, BUCKET_KEY)
        site.expect_refusal('{ %s}' % script, 'profile neobackup')
        site.write_credentials()
        site.follow(BUCKET_KEY)
    site.wait_for_backup()


def _secret(site: Site, name: str) -> set[str]:
    encoded = site.kubernetes.get('secret/' + name)['data']['secret']
    return set(base64.b64decode(encoded).decode().splitlines())


def rotate_secret(site: Site) -> None:
    old = _secret(site, 'neo')
    with site.application.undisturbed('the new secret'):
        _paste(site, SECRET, 0, 1)
    _restart_application(site)
    with site.application.undisturbed('the end of the old secret'):
        _paste(site, SECRET, 0, 2)
    new = _secret(site, 'neo')
    expect(len(new) == 2 and new.isdisjoint(old), 'an old secret is left')
    expect(_secret(site, 'neo-client') < new, 'the applications have another secret')
    site.wait_for_backup()


def use_certificates(site: Site) -> None:
    def update(**env: str) -> None:
        site.save(env=others | env)
        with site.application.undisturbed('the update with %s' % (env or 'only certificates')):
            site.follow(UPDATE)

    others = site.values['env']
    site.follow(CERTIFICATES)
    site.follow(CERTIFICATES, 1)
    site.save(certificates=site.lab.manual.quoted(PAGE, CERTIFICATES, 'certificates:').split()[1])
    update(NEO_TLS='accept')
    update(NEO_TLS='connect')
    _restart_application(site)
    site.save(secret='')
    update()
    for pod in PODS:
        summary = site.neoctl('print summary', pod)
        expect(['security', 'TLS'] in map(str.split, summary.splitlines()), summary)
    site.wait_for_backup()
