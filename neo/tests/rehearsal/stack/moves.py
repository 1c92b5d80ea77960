"""The site begins on RelStorage, moves to NEO, and returns."""
import shlex
from typing import Any

import yaml

from ...releases import PREVIOUS_RELEASE
from ..lab import wait_until
from ..mishaps import expect
from ..traffic import Traffic
from .site import IMAGE, PAGE, SERVER, Site

MOVE, AFTER = 'Move the site', 'After the move'
RETURN = 'way-back', 'Return to RelStorage'
HISTORY = 'Keep or limit the history'
COMPLETE, TOO_EARLY = 'has all', 'Do not switch yet'


def start_on_relstorage(site: Site) -> None:
    site.generate_project()
    site.build()
    rules = site.backend.pop('deploy', {})
    if site.is_swarm:
        site.lab.substitute('the backend has `dnsrr` before the move too: the kernel may lack IPVS')
        # Only one: two backends would both try to fill the empty database.
        site.backend['deploy'] = {'endpoint_mode': 'dnsrr'}
    else:
        site.backend['depends_on'] = ['db']
        site.backend['restart'] = 'on-failure'      # PostgreSQL may still be starting
    site.deploy()
    site.type('docker exec BACKEND ./docker-entrypoint.sh create-site 2>/dev/null')
    site.backend.setdefault('deploy', {}).update(rules)
    site.deploy()


def move(site: Site, traffic: Traffic) -> None:
    """Take the page's longer way, in which the first copy is made while the editor works."""
    site.lab.substitute('during a move, visitors ask for no new edit, and for no new image scale')
    _prepare(site)
    environment = site.backend['environment']
    read_only = environment['RELSTORAGE_READ_ONLY']
    environment.update(yaml.safe_load(site.lab.manual.quoted(PAGE, MOVE, 'RELSTORAGE_READ_ONLY:')))
    with site.replacing_backends(traffic):
        site.deploy()
    copy_command, = site.lab.manual.block(PAGE, MOVE)
    expect(TOO_EARLY in site.type(copy_command + ' || true'), 'neomigrate overlooks the editor')
    traffic.check()
    with site.read_only(traffic):
        environment['RELSTORAGE_READ_ONLY'] = read_only
        site.deploy()
        if site.is_swarm:
            site.expect_example()
        _switch_too_early(site)
        expect(COMPLETE in site.type(copy_command), 'the copy is not complete')
        del environment['RELSTORAGE_DSN']
        site.deploy()
    # From now on, only NEO can have answered.
    del site.file['services']['db']
    site.backend.pop('depends_on', None)
    with site.replacing_backends(traffic):
        site.deploy()
    site.wait_until_gone('db')
    summary = site.type(site.lab.manual.quoted(PAGE, AFTER, 'docker exec'))
    expect('RUNNING' in summary, summary)
    site.converse(*site.lab.manual.block(PAGE, HISTORY))
    expect('collect-every 7 days' in site.type('docker exec NEO neoctl print summary'),
           'deleted objects stay')


def _prepare(site: Site) -> None:
    site.follow(SERVER)
    if not site.is_finalized:
        site.lab.substitute('the image creates a cluster that the previous release can open')
        site.type("printf 'FROM neo\\nENV NEO_CLUSTER_VERSION=%s' | docker build --quiet -t neo -"
                  % PREVIOUS_RELEASE)
    site.create_secret()
    site.add_package()
    line = site.lab.manual.listing(PAGE, IMAGE, 'dockerfile').strip()
    site.type('echo %s >> backend/Dockerfile' % shlex.quote(line))
    site.build()
    _merge(site.file, site.versions()[1])


def _merge(file: Any, additions: Any) -> None:
    for key, value in additions.items():
        if isinstance(file.get(key), dict):
            _merge(file[key], value)
        else:
            file[key] = value


def _failed_starts(site: Site) -> int:
    return sum(event.exit_code == '1' for event in site.events('backend', 'die'))


def _switch_too_early(site: Site) -> None:
    """A backend that started on the incomplete copy would fork the site."""
    old_backends = site.containers('backend')
    failures = _failed_starts(site)
    address = site.backend['environment'].pop('RELSTORAGE_DSN')
    site.deploy(wait=False)
    wait_until(lambda: expect(_failed_starts(site) > failures,
                              'a backend has started on the incomplete copy'))
    site.wait_for_log('backend', 'the application cannot start, because the migration.*')
    site.backend['environment']['RELSTORAGE_DSN'] = address
    site.deploy()
    expect(site.containers('backend') == old_backends, 'Swarm has replaced a backend')


def return_to_relstorage(site: Site, traffic: Traffic) -> None:
    create, export = site.lab.manual.block(*RETURN)
    environment = site.backend['environment']
    site.file['services']['db'] = site.versions()[0]['services']['db']
    site.deploy()
    wait_until(lambda: site.type('docker exec DB pg_isready'))
    site.type(create)
    expect(TOO_EARLY in site.type(export + ' || true'), 'neomigrate overlooks the editor')
    traffic.check()
    with site.read_only(traffic):
        environment.update(yaml.safe_load(site.lab.manual.quoted(*RETURN, 'NEO_READ_ONLY:')))
        site.deploy()
        expect(COMPLETE in site.type(export), 'the export is not complete')
        setting = next(word for word in shlex.split(export) if word.startswith('RELSTORAGE_DSN='))
        environment['RELSTORAGE_DSN'] = setting.partition('=')[2]
        del environment['RELSTORAGE_READ_ONLY']
        site.deploy()
    # From now on, only PostgreSQL can have answered.
    del site.file['services']['neo']
    site.deploy()
    site.wait_until_gone('neo')
