"""The site is restored from its continuous backup, after one accident or another."""
import math
import time

from ..lab import wait_until
from ..mishaps import expect
from ..terminal import time_argument
from ..traffic import Traffic
from .site import BACKUP, PAGE, RESTORE, Site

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
    site.type('docker exec NEO neoctl log | grep DELETE_', 'docker exec NEO neoctl inspect 0x0')

    with traffic.outage():
        _restore(site, evening)
        with traffic.without_edits():
            unwanted = ledger.forget_since(evening)
            site.deploy()
            traffic.call(lambda: ledger.request('GET', '/' + page))
            kept = traffic.shown(unwanted)
    expect(unwanted and not kept, 'the restore has kept %s' % kept)
    site.lab.say('the deletion and %d later edits are undone' % len(unwanted))
    _resume(site)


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


def _restore_latest(site: Site, traffic: Traffic, lost_at: float) -> None:
    with traffic.without_edits():
        at_risk = traffic.ledger.forget_since(lost_at - LAST_SECONDS)
        _restore(site, None)
        site.scale('backend', 0)
        site.scale('backend', 2)
        kept = traffic.shown(at_risk)
    for edit in kept:
        traffic.ledger.record(edit)
    ages = ['%.1f s' % (lost_at - edit.acknowledged_at) for edit in at_risk if edit not in kept]
    site.lab.say('of the %d edits of the last %d s, those of these ages are lost: %s'
                 % (len(at_risk), LAST_SECONDS, ', '.join(ages) or 'none'))
    _resume(site)


def _restore(site: Site, moment: float | None) -> None:
    command, = site.lab.manual.block(PAGE, RESTORE)
    command = command.partition(' --at ')[0]
    if moment:
        command += ' --at ' + time_argument(moment)
    _converse(site, command)


def _converse(site: Site, command: str) -> None:
    site.converse(command, site.lab.manual.quoted(PAGE, RESTORE, site.stop_backends))


def _resume(site: Site) -> None:
    _converse(site, site.lab.manual.quoted(PAGE, RESTORE, 'docker exec -it NEO neoctl resume'))
