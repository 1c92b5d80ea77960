"""What the operator does on purpose. No commit may fail meanwhile."""
import json

import yaml

from ..mishaps import expect
from .site import INSTALL, PAGE, PODS, Site

GROW, UPDATE, DRAIN = 'Grow to three pods', 'Update', 'Drain a node'
SHRINKING = 'this would shrink the site'


def install(site: Site) -> None:
    printed = site.install()
    backend = yaml.safe_load(site.lab.manual.listing(PAGE, 'Connect the backends', 'yaml'))
    container, = backend['containers']
    for key, value in [('envFrom', container['envFrom']), ('volumes', backend['volumes']),
                       ('volumeMounts', container['volumeMounts'])]:
        lines = [line for line in printed.splitlines() if line.strip().startswith(key + ':')]
        expect(yaml.safe_load(''.join(lines)) == {key: value}, 'Helm prints another ' + key)
    site.application.start()


def update(site: Site) -> None:
    site.lab.substitute('an update is to the same image under another tag')
    image = '%s-%d' % (site.values['image'], site.values['replicas'])
    site.kubernetes.run('podman push neo ' + image)
    site.save(image=image)
    with site.application.undisturbed('the update with replicas: %(replicas)d' % site.values):
        site.follow(UPDATE)
    for pod in PODS[:site.values['replicas']]:
        container, = site.kubernetes.get('pod/' + pod)['spec']['containers']
        expect(container['image'] == image, pod + ' was not updated')


def grow(site: Site) -> None:
    generations = site.generations()
    site.save(replicas=3)
    with site.application.undisturbed('the growth'):
        site.follow(GROW)
        site.wait_for_log(PODS[0], site.lab.manual.quoted(PAGE, GROW, 'the site now'))
    expect(site.generations() == generations, 'the backup has begun a new generation')


def try_to_shrink(site: Site) -> None:
    before = site.kubernetes.get('statefulset/neo')['spec']
    site.expect_refusal(site.command(UPDATE, 'helm') + ' --set replicas=1', SHRINKING)
    site.expect_refusal('helm rollback neo 1', 'neo-no-shrinking')
    expect(SHRINKING in site.kubernetes.run('kubectl logs job/neo-no-shrinking'),
           'the job has failed for another reason')
    deployed, = [str(entry['revision']) for entry in
                 json.loads(site.kubernetes.run('helm history neo --output json'))
                 if entry['status'] == 'deployed']
    way_out = site.lab.manual.quoted(PAGE, GROW, 'helm rollback neo')
    site.kubernetes.type(way_out.replace('REVISION', deployed))
    site.follow(UPDATE)
    expect(site.kubernetes.get('statefulset/neo')['spec'] == before, 'the StatefulSet has changed')


def drain(site: Site) -> None:
    node, other = [site.kubernetes.node_of(pod).name for pod in PODS[:2]]
    with site.application.undisturbed('the drain'):
        site.follow(DRAIN, node=node)
        site.application.expect_commits()
        second = site.command(DRAIN, 'kubectl drain').replace('NODE', other)
        site.expect_refusal(second + ' --timeout 5s', 'disruption budget')
        site.kubernetes.type('kubectl uncordon ' + other)
        site.follow(DRAIN, 1, node)


def reinstall(site: Site) -> None:
    site.application.stop()
    site.follow('Uninstall')
    command = site.command(INSTALL, 'helm', 1)
    site.expect_refusal(command + ' --set replicas=1', SHRINKING)
    site.kubernetes.type(command)
    site.application.start()
