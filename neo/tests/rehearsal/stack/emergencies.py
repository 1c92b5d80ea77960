"""The container's commands of docs/emergencies.md that restore nothing."""
import re

from ..lab import wait_until
from ..mishaps import expect
from ..traffic import Traffic
from . import backups
from .site import BACKUP, EMERGENCIES, TASKS, Site

FULL_DISK = EMERGENCIES, 'The disk is full'
DELETED = EMERGENCIES, 'Somebody deleted content'
DAMAGED = EMERGENCIES, 'The backup fails, or is damaged'
VANISHED = EMERGENCIES, 'The backup has vanished'


def look_and_restart(site: Site, traffic: Traffic) -> None:
    """Type each command of the table."""
    expect('RUNNING' in site.run(EMERGENCIES, 'Emergencies'), 'the summary lacks the state')
    program = 'docker service' if site.is_swarm else 'docker compose'
    commands = re.findall('`(%s .*?)`' % program, site.lab.manual.section(*TASKS))
    expect(len(commands) == 5, 'the table has %s' % commands)
    with traffic.outage():
        for command in commands:
            expect(site.type(command), '`%s` prints nothing' % command)
        site.wait_until_converged()


def pack_and_stop_packs(site: Site, traffic: Traffic) -> None:
    manual = site.lab.manual
    site.lab.substitute("the container's commands for a full disk run on a disk that has room")
    site.run(*FULL_DISK)
    site.converse(*manual.block(*FULL_DISK, 1))

    limit = 'keep-history 7 days'
    summary, stop_packs = manual.block(*DELETED)
    expect(limit in site.type(summary), 'the summary lacks the setting')
    site.type(stop_packs)
    expect(limit not in site.type(summary), 'packs go on')
    site.converse(manual.quoted(*DELETED, 'docker exec -it'))
    expect(limit in site.type(summary), 'packs have not resumed')

    site.type(stop_packs)
    site.restart(site.restart_server)
    wait_until(lambda: expect(limit in site.ask(summary), 'the variable is not applied again'))


def damage_and_lose_the_backup(site: Site, traffic: Traffic) -> None:
    """No request may fail meanwhile."""
    manual = site.lab.manual
    blob = site.ask('find %s/blobs -type f -size +1M | head -n 1' % BACKUP).strip()
    site.type('dd if=/dev/zero of=%s bs=1k seek=500 count=1 conv=notrunc' % blob)
    first_check, *repair = manual.block(*DAMAGED)
    site.refused(first_check)
    site.type(*repair)
    site.expect_ok()

    site.type('chown root ' + BACKUP)
    wait_until(lambda: expect('not being backed up' in site.status()['why'], 'nobody is warned'))
    site.type(manual.quoted(*DAMAGED, 'chown -R 1000'))
    site.expect_ok()

    backups.run_script(site)
    traffic.check()
    _delete_backup(site, traffic)
    site.run(*VANISHED)
    _expect_backup(site)

    _delete_backup(site, traffic)
    site.converse(*manual.block(*VANISHED, 1))
    _expect_backup(site)
    site.refused(backups.HOURLY)        # the new backup must not replace the copy unasked
    backups.mark(site)
    backups.run_script(site)


def _delete_backup(site: Site, traffic: Traffic) -> None:
    """A file that the server adds meanwhile would make this a partial loss."""
    with traffic.without_edits():
        site.wait_for_backup(site.last_tid())
        site.type('rm -f %s/*.neobackup' % BACKUP)
        wait_until(lambda: site.type('find %s -mindepth 1 -delete' % BACKUP))
    wait_until(lambda: expect('backup has vanished' in site.status()['why'], 'nobody is warned'))
    site.refused(backups.HOURLY)
    site.lab.machines['vault'].run('ls %s/*.neobackup' % backups.COPY)


def _expect_backup(site: Site) -> None:
    site.expect_ok()
    site.wait_for_backup(site.last_tid())
    expect('equals cluster main' in site.run(*backups.VERIFY), 'the check has compared nothing')
