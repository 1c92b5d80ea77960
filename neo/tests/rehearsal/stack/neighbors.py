"""Other servers on production's machine, with the same names. Production must not notice."""
import copy
import re
import time

import yaml

from ..lab import wait_until
from ..manual import sides
from ..mishaps import expect
from ..traffic import Ledger, Traffic
from .restores import OBSERVATION
from .site import BACKUP, Site

PAGE = 'staging'
LAPTOP = 'Copy production to a laptop'
STAGING = 'Copy production to staging'
REFRESH = 'Get newer or earlier data'
PORT = 8081
GROUP = 2000        # of a copy, so that any file that it creates can be told apart


def _copy_of(site: Site, name: str) -> Site:
    other = type(site)(site.swarm, name, copy.deepcopy(site.file), PORT)
    other.create_secret()
    other.file['volumes']['neo'] = {}
    other.backend.setdefault('deploy', {})['replicas'] = 0
    return other


def laptop(site: Site, traffic: Traffic) -> None:
    """Run the page's block. The copy must have the last transaction of the backup's files."""
    with traffic.without_edits():
        expected = site.last_tid()
        site.wait_for_backup(expected)
        # A file may vanish while the backup runs.
        wait_until(lambda: site.type('rm -rf production; cp -a %s production' % BACKUP))
    site.run(PAGE, LAPTOP)
    site.run(PAGE, LAPTOP, 1)
    complete = site.lab.manual.quoted(PAGE, LAPTOP, 'this staging copy')
    wait_until(lambda: site.ask('docker logs neo | grep "%s"' % complete))
    found, = re.findall(r'last_tid = (\S+)', site.type('docker exec neo neoctl print ids'))
    # A visitor's first view of a scale is a commit too.
    expect(found >= expected, 'the copy ends at %s, before %s' % (found, expected))
    site.type('docker rm --force neo')


def staging(site: Site, traffic: Traffic) -> None:
    """A second stack reads the backup that production is writing, and then goes its own way."""
    before, after = map(yaml.safe_load, sides(site.lab.manual.listing(PAGE, STAGING, 'diff')))
    other = _copy_of(site, 'staging')
    other.backend['environment'].pop('RELSTORAGE_READ_ONLY')
    for name in before['services']['neo']['environment']:
        del other.neo['environment'][name]
    for name, value in after['services']['neo']['environment'].items():
        other.neo['environment'][name] = value.replace('PRODUCTION', site.name)
    other.neo['volumes'] = after['services']['neo']['volumes']
    # The page advises against this.  It must not lead production's backends astray all the same.
    if 'networks' in other.neo:
        other.neo['networks'].append('nw-public')
    other.deploy()
    other.wait_for_log('neo', 'this staging copy is complete')
    ledger = Ledger(site.lab.address(site.machine.name), PORT)
    for edit in list(traffic.ledger.edits):
        ledger.record(edit)
    site.wait_for_backup(site.last_tid())
    refresh, = site.lab.manual.block(PAGE, REFRESH)
    other.converse(refresh)

    other.backend['deploy']['replicas'] = 1
    other.deploy(wait=False)
    other.wait_for_log('backend', 'the application cannot start.*NEO_ALLOW_STAGING.*')
    # If Swarm restarts a task at the moment of an update, it may keep both new tasks.
    other.backend['deploy']['replicas'] = 0
    other.deploy()
    other.backend['deploy']['replicas'] = 1
    other.backend['environment'].update(after['services']['backend']['environment'])
    other.deploy()
    site.backend['environment']['UPDATED'] = 'beside staging'
    with site.replacing_backends(traffic):
        site.deploy()
    traffic.call(ledger.verify)
    other.expect_ok()

    traffic.call(lambda: ledger.request('POST', '', {'@type': 'Document', 'title': 'Trial'}))
    traffic.check()
    traffic.call(
        lambda: expect(ledger.has('trial'), 'staging lacks its own page'),
        lambda: expect(not traffic.ledger.has('trial'), "production has staging's page"),
        lambda: expect(not ledger.has('page%d' % max(traffic.ledger.pages)),
                       "staging has production's new page"))
    other.remove()


def copied_file(site: Site, traffic: Traffic) -> None:
    """Somebody deploys production's file again, with its backup: first on an empty volume, then on
    a copy of production's."""
    other = _copy_of(site, 'copy')
    other.neo['environment']['NEO_BACKUP'] = BACKUP
    other.neo['user'] = '1000:%d' % GROUP
    other.deploy()
    other.wait_for_log('neo', 'applications are refused, because this volume is new.*')
    refusal = other.refused('docker exec NEO neoctl restore --in-place -y')
    expect('still writing' in refusal and 'NEO_STAGING_FROM' in refusal, refusal)

    other.scale('neo', 0)
    site.scale('neo', 0)
    site.type('find {1} -mindepth 1 -delete; cp -a {0}/. {1}'.format(site.volume(), other.volume()))
    site.scale('neo', 1)
    site.expect_ok()
    other.scale('neo', 1)
    other.wait_for_log('neo', 'applications are refused, because another volume has.*')
    refusal = other.refused('docker exec NEO neobackup %s --keep 1h' % BACKUP)
    expect('only that one may change it' in refusal, refusal)
    time.sleep(OBSERVATION)
    other.remove()

    written = site.machine.run('find %s -gid %d' % (BACKUP, GROUP))
    expect(not written, 'the copy has written ' + written)
