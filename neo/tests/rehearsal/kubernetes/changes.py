"""What the operator does on purpose. No commit may fail meanwhile."""
import yaml

from ..mishaps import expect
from .site import INSTALL, PAGE, PODS, Site

GROW, UPDATE, DRAIN = 'Grow to three pods', 'Update', 'Drain a node'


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
    site.kubernetes.type(site.command(INSTALL, 'helm', 1))
    site.application.start()
