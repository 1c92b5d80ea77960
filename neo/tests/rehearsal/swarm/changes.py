"""What an operator does on purpose. No commit may fail meanwhile."""
import re

import yaml

from ..docker.stack import NEXT_RELEASE
from ..manual import sides
from ..mishaps import expect
from .site import MACHINES, PAGE, PREPARE, Site

GROW = 'From one container to three'
UPDATE = 'Update one service at a time'
DRAIN = 'Drain a machine'


def install(site: Site) -> None:
    """Deploy the example for one container, which backs up into a directory."""
    site.form_swarm()
    site.swarm.provide_bases(site.swarm.manager)
    credentials = site.lab.manual.listing(PAGE, PREPARE, 'ini')
    (site.swarm.project / 'backup-aws.conf').write_text(site.complete(credentials))
    site.create_secrets()
    site.follow(PREPARE, 1)
    site.type('install -d -o 1000 /srv/backup/STACK')
    before, _ = sides(site.lab.manual.listing(PAGE, GROW, 'diff'))
    site.file = yaml.safe_load(site.complete(before))
    site.file['services']['neo']['image'] = site.complete('REGISTRY/neo:TAG')
    site.deploy()
    site.application.start()


def grow(site: Site) -> None:
    _, after = sides(site.lab.manual.listing(PAGE, GROW, 'diff'))
    site.file = yaml.safe_load(site.complete(after))
    site.save()
    with site.application.undisturbed('the growth'):
        site.follow(GROW)
        site.wait_for_log('neo', 'the site now has 3 copies')
    site.masters = site.ask('echo ' + site.file['x-settings']['NEO_MASTERS']).strip()
    site.application.stop()
    site.application.start()


def update(site: Site) -> None:
    site.lab.substitute('the new tag is this commit with another version number')
    site.placeholders['TAG'] = 'next'
    site.type(NEXT_RELEASE % 'REGISTRY/neo:TAG', 'docker push --quiet REGISTRY/neo:TAG')
    for service in MACHINES:
        others = '(%s)' % '|'.join(set(MACHINES) - {service})
        site.file['services'][service]['image'] = site.complete('REGISTRY/neo:TAG')
        site.save()
        with site.application.undisturbed('the update of ' + service), site.keeping(others):
            site.follow(UPDATE)
        name, node = site.container(service)
        version = node.machine.run('docker exec %s neoctl --version' % name)
        expect('+next' in version, '%s still runs %s' % (service, version))


def update_all_at_once(site: Site) -> None:
    """The page advises against this, but promises that requests only wait."""
    before = site.containers('neo.?')
    for service in site.file['services'].values():
        service['environment']['UPDATED'] = 'yes'
    site.save()
    with site.application.undisturbed('the update of all servers at once'):
        site.follow(UPDATE)
    expect(not set(before) & set(site.containers('neo.?')), 'a server has not restarted')


def drain(site: Site) -> None:
    site.swarm.avoid(MACHINES['neo2'])
    with site.application.undisturbed('the drain'):
        site.follow(DRAIN)
        site.wait_until_gone('neo2')
        site.application.expect_commits()
        summary = site.type('docker exec NEO neoctl print summary')
        expect(re.search(r'(?m)^maintenance', summary), summary)
        site.follow(DRAIN, 1)


def new_site(site: Site) -> None:
    """Three empty servers of the complete example begin a site, under another stack's name."""
    other = site.neighbor('other')
    other.file = other.example('three-servers.yaml')
    other.create_secrets()
    other.save()
    other.follow(GROW)
    other.application.start()
    other.expect_redundancy()
    other.application.stop()
