"""The one container becomes three, and the site survives the loss of each."""
import copy

import yaml

from ..lab import wait_until
from ..traffic import Traffic
from .stack import Stack

GROWTH = 'containers', 'From one container to three'
NODES = 'neo', 'neo2', 'neo3'


def grow(site: Stack, traffic: Traffic) -> None:
    site.lab.substitute('the three services that stand for three machines run on one')
    services = site.file['services']
    for name in NODES[1:]:
        services[name] = copy.deepcopy(site.neo)
        services[name]['volumes'] = [name + ':/var/lib/neo']
        services[name]['environment'] |= {'NEO_ADVERTISE': name,
                                          **_setting(site, 'NEO_MASTERS: neo'),
                                          **_setting(site, 'NEO_BACKUP_MAX_AGE')}
        site.file['volumes'][name] = {}
    site.deploy()
    add, *others = ['docker exec NEO ' + command for command in site.lab.manual.block(*GROWTH)]
    wait_until(lambda: site.type(add))
    site.type(*others)
    _wait_for_ok(site)
    for name in *NODES, 'backend':
        services[name]['environment'] |= _setting(site, 'NEO_MASTERS: neo neo2')
        site.deploy()
        _wait_for_ok(site)

    for name in NODES:
        with site.keeping('backend'):
            site.kill(name)
            traffic.check()
        site.lab.say('the editor and the visitors are served without ' + name)
        site.scale(name, 1)
        _wait_for_ok(site)


def _setting(site: Stack, start: str) -> dict[str, str]:
    return dict(yaml.safe_load(site.lab.manual.quoted(*GROWTH, start)))


def _wait_for_ok(site: Stack) -> None:
    check = site.lab.manual.quoted(*GROWTH, 'neoctl print summary')
    wait_until(lambda: site.machine.run('podman exec %s %s' % (site.container('neo'), check)))
