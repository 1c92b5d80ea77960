"""The site is restored from its continuous backup, after one accident or another."""
import math
import time
from collections.abc import Iterator
from contextlib import contextmanager

from ..lab import wait_until
from ..mishaps import expect
from ..terminal import EXAMPLE_TIME, time_argument
from ..traffic import Traffic
from .site import BACKUP, EMERGENCIES, Site

LAST_NIGHT = EMERGENCIES, 'The site must go back to last night'
LOST_VOLUME = EMERGENCIES, 'The volume is lost'
DIVERGED = EMERGENCIES, 'The backup has diverged'
LAST_SECONDS = 10.0             # before the loss of a volume, in which edits may be lost
OBSERVATION = 25.0              # seconds in which a server would have written twice to the backup
FILES = 'find %s -type f -printf "%%p %%s %%T@\\n" | sort' % BACKUP


def bad_night(site: Site, traffic: Traffic) -> None:
    """Somebody deletes a page, and the editor works on."""
    ledger = traffic.ledger
    page = 'precious%d' % len(ledger.edits)
    with traffic.without_edits():
        traffic.call(lambda: ledger.request('POST', '', {'@type': 'Document', 'id': page,
                                                         'title': 'Precious'}))
        evening = math.ceil(time.time())
        # A time includes the whole of its second.
        wait_until(lambda: expect(time.time() > evening + 1, 'the evening has not passed'))
    traffic.call(lambda: ledger.request('DELETE', '/' + page, {}))
    traffic.check()
    manual = site.lab.manual
    expect('DELETE_' in site.run(*LAST_NIGHT), 'the log lacks the deletion')
    site.type('docker exec NEO neoctl inspect 0x0')
    restore, = manual.block(*LAST_NIGHT, 1)
    expect([restore] == manual.block('backups', 'Restore a backup'), 'the two pages differ')

    with traffic.outage():
        converse(site, restore.replace(EXAMPLE_TIME, time_argument(evening)))
        with traffic.without_edits():
            unwanted = ledger.forget_since(evening)
            site.deploy()
            traffic.call(lambda: ledger.request('GET', '/' + page))
            kept = traffic.shown(unwanted)
    expect(unwanted and not kept, 'the restore has kept %s' % kept)
    site.lab.say('the deletion and %d later edits are undone' % len(unwanted))
    converse(site, manual.quoted(*LAST_NIGHT, 'docker exec -it NEO neoctl resume'))


def lost_volume(site: Site, traffic: Traffic) -> None:
    """The task dies while the editor works, and the next one gets an empty volume."""
    with traffic.outage():
        lost_at = time.time()
        site.kill('neo')
        _give_volume(site, 'elsewhere')
        site.wait_for_log('neo', 'applications are refused, because this volume is new.*')
        _restore_latest(site, traffic, lost_at)
    site.expect_ok()
    earlier = site.type('docker exec NEO neoctl restore --in-place -n --at %s'
                        % time_argument(lost_at - 2 * LAST_SECONDS))
    expect('would restore' in earlier, earlier)
    traffic.verify()
    _return_to_old_volume(site, traffic)


def _return_to_old_volume(site: Site, traffic: Traffic) -> None:
    """It was not lost after all, but it lacks all that has happened since the restore."""
    with traffic.outage():
        site.scale('neo', 0)
        files = site.machine.run(FILES)
        _give_volume(site, 'original')
        site.wait_for_log('neo', 'applications are refused, because another volume has.*')
        edits = len(traffic.ledger.edits)
        with site.keeping('neo'):
            time.sleep(OBSERVATION)
        expect('CRITICAL' in site.refused('docker exec NEO neoctl print summary --check'),
               'monitoring does not report the old volume')
        expect(len(traffic.ledger.edits) == edits, 'the old volume has accepted an edit')
        site.scale('neo', 0)
        expect(site.machine.run(FILES) == files, 'the old volume has changed the backup')
        _give_volume(site, 'elsewhere')
        site.wait_until_converged()


def damage(site: Site, traffic: Traffic) -> None:
    """The database cannot be opened. The task must stay, so that `exec` can run the restore."""
    with traffic.outage():
        lost_at = time.time()
        site.scale('neo', 0)
        site.type('dd if=/dev/zero of=%s/storage.sqlite bs=1M count=1 conv=notrunc' % site.volume())
        site.scale('neo', 1)
        with site.keeping('neo'):
            _restore_latest(site, traffic, lost_at)
    site.type('ls %s/set-aside-*/storage.sqlite' % site.volume())


def _give_volume(site: Site, which: str) -> None:
    """On another node, the same name would mean another volume."""
    site.lab.substitute("another volume's name stands for a task that moves to another node")
    site.file['volumes']['neo'] = {} if which == 'original' else {'name': 'site_neo_' + which}
    site.deploy(wait=False)


@contextmanager
def losing_since(site: Site, traffic: Traffic, moment: float) -> Iterator[None]:
    """The block restores the site, and may lose the edits after that moment, but no others."""
    with traffic.without_edits():
        at_risk = traffic.ledger.forget_since(moment)
        yield
        traffic.wait_for_site()
        kept = traffic.shown(at_risk)
    for edit in kept:
        traffic.ledger.record(edit)
    times = ['%.1f s' % (edit.acknowledged_at - moment) for edit in at_risk if edit not in kept]
    site.lab.say('of the %d edits at risk, those at these times after the limit are lost: %s'
                 % (len(at_risk), ', '.join(times) or 'none'))


def _restore_latest(site: Site, traffic: Traffic, lost_at: float) -> None:
    manual = site.lab.manual
    with losing_since(site, traffic, lost_at - LAST_SECONDS):
        dialog = converse(site, *manual.block(*LOST_VOLUME))
        if 'stop the applications now' in dialog:
            site.deploy()
        else:
            site.restart(site.restart_backends)
    converse(site, *manual.block(*LOST_VOLUME, 1))


def converse(site: Site, command: str) -> str:
    return site.converse(command, site.lab.manual.quoted(*LAST_NIGHT, site.stop_backends))


def old_snapshot(site: Site, traffic: Traffic) -> None:
    """The volume is rolled back twice.  The operator first wants the backup's data, and then the
    volume's."""
    with traffic.outage():
        site.scale('neo', 0)
        taken_at = time.time()
        site.type('cp -a %s /srv/snapshot' % site.volume())
        site.scale('neo', 1)
    traffic.check()
    with traffic.outage():
        _restore_latest(site, traffic, _roll_back(site))
    traffic.verify()
    with traffic.outage():
        _roll_back(site)
        with losing_since(site, traffic, taken_at - LAST_SECONDS):
            dialog = converse(site, site.lab.manual.quoted(*DIVERGED, 'docker exec -it'))
            expect('The earlier backup is in' in dialog, dialog)
            site.restart(site.restart_backends)
    site.expect_ok()
    site.wait_for_backup(site.last_tid())
    site.run(*DIVERGED)
    site.type('rm -r /srv/snapshot')


def _roll_back(site: Site) -> float:
    """Return the time at which the server has stopped."""
    stopped_at = time.time()
    site.scale('neo', 0)
    site.type('find {0} -mindepth 1 -delete; cp -a /srv/snapshot/. {0}'.format(site.volume()))
    site.scale('neo', 1)
    site.wait_for_log('neo', 'applications are refused, because another volume has continued')
    return stopped_at
