"""The container's commands of docs/backups.md, while the editor works."""
import time

from ..lab import wait_until
from ..mishaps import expect
from ..terminal import EXAMPLE_TIME, time_argument
from ..traffic import Traffic
from .site import BACKUP, Site

PAGE = 'backups'
OFF_SITE = PAGE, 'Copy the backup off-site'
VERIFY = PAGE, 'Verify a backup'
# The login has another uid than the container, so the copy does not keep the files' owner.
VAULT = '''
useradd --create-home --uid 2000 --password '*' keeper
cp -r /root/.ssh /home/keeper/
chown -R keeper: /home/keeper
'''
COPY = '/home/keeper/neo-copy/site'
HOURLY = 'run-parts --exit-on-error /etc/cron.hourly'


def let_log_in(site: Site) -> None:
    site.machine.write('.ssh/config', 'Host vault\n    User keeper\n')


def install_script(site: Site) -> None:
    """Save the page's script, and run it once."""
    manual = site.lab.manual
    path = manual.quoted(*OFF_SITE, '/etc/cron.')
    site.machine.write(path, site.fill_in(manual.script(*OFF_SITE)))
    mark(site)
    site.type('%s %s' % (manual.quoted(*OFF_SITE, 'chmod +x'), path))
    run_script(site)


def mark(site: Site) -> None:
    site.type(site.lab.manual.quoted(*OFF_SITE, 'touch /srv/backup/STACK'))


def run_script(site: Site) -> None:
    """The vault must then have every file of transactions that was there before and after."""
    site.lab.substitute('`run-parts` starts the off-site script, in place of cron')
    listing = 'cd %s; ls *.neobackup'
    before = set(site.machine.run(listing % BACKUP).split())
    site.type(HOURLY)
    lasting = before & set(site.machine.run(listing % BACKUP).split())
    copied = set(site.lab.machines['vault'].run(listing % COPY).split())
    expect(lasting and lasting <= copied, 'the vault lacks %s' % (lasting - copied))


def copy_off_site(site: Site, traffic: Traffic) -> None:
    lab = site.lab
    lab.machine('vault', [lab.with_packages('git rsync')]).run(VAULT)
    let_log_in(site)
    install_script(site)


def verify(site: Site, traffic: Traffic) -> None:
    """List and check the backup, and restore it in the ways that leave the site running."""
    manual = site.lab.manual
    expect('full backup' in site.run(PAGE, 'Back up and restore'), 'the list is empty')
    expect('equals cluster main' in site.run(*VERIFY), 'the check has compared nothing')
    expect('is restored and compared' in site.run(*VERIFY, 1), 'the drill has restored nothing')

    moment = int(time.time())
    wait_until(lambda: expect(time.time() > moment + 1, 'the second has not passed'))
    traffic.check()
    site.wait_for_backup(site.last_tid())
    commands = [command.replace(EXAMPLE_TIME, time_argument(moment))
                for heading in ('Restore into a FileStorage', 'Restore one object')
                for command in manual.block('advanced-backups', heading)]
    # Any other object would undo an edit.
    output = site.type(*[command.replace('0x1a2b', '0x0') for command in commands])
    expect('Data.fs is restored and compared' in output, output)
    site.type('ls /srv/backup/tmp/blobs/0x00', 'rm -r /srv/backup/tmp')

    preview = manual.quoted('advanced-backups', "Erase a person's data", 'neobackup $NEO_BACKUP')
    site.type("docker exec NEO sh -c '%s'" % preview)
