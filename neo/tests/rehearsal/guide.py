"""A site on one machine, without Plone, follows the guide.  Every block that moves or deletes
something is pasted twice, and the site must still have its data."""
import shlex

from .lab import Lab, wait_until
from .mishaps import SETTINGS, expect

COPY = 'backups', 'Copy the backup off-site'
DRILL = 'backups', 'Verify a backup', 1
TO_FILESTORAGE = 'backups', 'Restore into a FileStorage'
FULL_DISK = 'emergencies', 'The disk is full', 1
LOST_DIRECTORY = 'emergencies', 'If neo-cluster is lost or stolen'
DAMAGED = 'emergencies', 'The database is damaged'
FETCH = 'emergencies', 'The disk or the machine is lost', 1
RESTORE = 'emergencies', 'The disk or the machine is lost', 2
BLOB_DISK = 'operations', 'Put blobs on another disk'
MOVE = 'operations', 'Move to other machines or disks'
DATA = '/var/lib/neo/main'
BACKUP = '/srv/backup/main'
# Reads the blobs of all earlier runs, whose number is the argument, and adds one.
APPLICATION = '''
import sys, ZODB, ZODB.blob, ZODB.config
count = int(sys.argv[1])
db = ZODB.DB(ZODB.config.storageFromURL('/etc/neo/clients/main/storage.conf'))
with db.transaction() as connection:
    root = connection.root()
    for number in range(count):
        with root[number].open() as file:
            assert file.read() == b'%d' % number * 100000
    root[count] = ZODB.blob.Blob(b'%d' % count * 100000)
db.close()
'''


class Site:

    def __init__(self, lab: Lab) -> None:
        self.lab = lab
        self.machine = lab.machine('db1', [lab.with_packages('git rsync')])
        self.vault = lab.machine('vault', [lab.with_packages('git rsync')])
        self._edits = 0

    def type(self, *commands: str) -> str:
        return self.lab.type(self.machine, commands)

    def paste_twice(self, page: str, heading: str, number: int = 0,
                    replace: dict[str, str] | None = None) -> None:
        """The first time must succeed.  The second may refuse."""
        status = self.lab.paste_block(self.machine, page, heading, number, replace)
        expect(status == 0, '"%s" has failed' % heading)
        self.lab.paste_block(self.machine, page, heading, number, replace)

    def expect_data(self) -> None:
        """Check all earlier edits without a cache, and make another one."""
        self.machine.run('rm -rf /var/cache/neo/main/*; /opt/app/bin/python -c %s %d'
                         % (shlex.quote(APPLICATION), self._edits))
        self._edits += 1

    def back_up(self) -> None:
        last_tid = self.machine.run('neoctl print ids').partition('last_tid = ')[2].split()[0]
        self.type(self.lab.manual.quoted('backups', 'Back up and restore', 'supervisorctl restart'))
        wait_until(lambda: self.machine.run('supervisorctl tail neobackup | grep ' + last_tid))

    def nodes(self, action: str) -> None:
        self.type(self.lab.manual.quoted('emergencies', 'Start and stop nodes',
                                         'supervisorctl ' + action))


def rehearse(lab: Lab) -> None:
    site = Site(lab)
    site.machine.run('kill $(cat /run/sshd.pid)')
    lab.follow(site.machine, 'try-it', '1. Start a cluster')
    site.type('python3 -m venv --without-pip /opt/app',
              'neoctl install neo-cluster/application.tar --user root --python /opt/app/bin/python')
    site.expect_data()
    _get_an_alert(site)
    _back_up(site)
    _change_keys(site)
    site.paste_twice(*FULL_DISK)
    site.expect_data()
    _move_files(site)
    _lose_files(site)


def _get_an_alert(site: Site) -> None:
    site.lab.substitute('a command gets the alert, instead of a mail server')
    site.machine.write(SETTINGS,
                       '[admin]\nalert-command = cat >>/tmp/alerts\nbackup-max-age = 1min\n')
    site.lab.follow(site.machine, 'alerts', 'Get alerts')
    wait_until(lambda: site.machine.run('grep "WARNING.*backup" /tmp/alerts'), 120)


def _back_up(site: Site) -> None:
    site.back_up()
    site.lab.follow(site.machine, 'emergencies', 'The backup fails, or is damaged')
    site.paste_twice(*COPY)
    site.paste_twice(*DRILL)
    site.paste_twice(*TO_FILESTORAGE, replace={" --at '2026-12-19 22:00 +01:00'": ''})


def _change_keys(site: Site) -> None:
    site.paste_twice('upgrades', 'Renew certificates')
    site.expect_data()
    site.type('rm -r neo-cluster')
    site.paste_twice(*LOST_DIRECTORY)
    site.expect_data()


def _move_files(site: Site) -> None:
    """The second paste comes after the storage has committed in its new place."""
    places = {'OLD_DIRECTORY': '/var/lib/neo/old', 'NEW_DIRECTORY': DATA}
    site.nodes('stop')
    site.type('cp -a %s /var/lib/neo/old' % DATA, 'rm -r %s/storage.sqlite*' % DATA)
    site.paste_twice(*MOVE, replace=places)
    site.nodes('start')
    site.expect_data()
    expect(site.lab.paste_block(site.machine, *MOVE, replace=places), 'it was overwritten in use')
    site.nodes('stop')
    expect(site.lab.paste_block(site.machine, *MOVE, replace=places), 'it was overwritten')

    site.type('mkdir /srv/files')
    site.paste_twice(*BLOB_DISK)
    site.nodes('start')
    site.expect_data()


def _lose_files(site: Site) -> None:
    """An empty backup directory must not erase its copy, nor a new database the damaged one."""
    site.back_up()
    site.nodes('stop')
    site.type('supervisorctl stop neobackup')
    site.paste_twice(*COPY)
    site.type('rm -r %s/*' % BACKUP)
    expect(site.lab.paste_block(site.machine, *COPY), 'an empty backup was copied')
    site.type('rm -r neo-cluster ' + BACKUP)
    site.paste_twice(*FETCH)
    site.type('neobackup --check ' + BACKUP)

    site.paste_twice(*DAMAGED)
    database = site.type('sha256sum /var/lib/neo/damaged/storage.sqlite')
    site.paste_twice(*RESTORE, replace={'--in-place': '--in-place -y'})
    expect(site.lab.paste_block(site.machine, *DAMAGED), 'the new database was set aside')
    expect(site.type('sha256sum /var/lib/neo/damaged/storage.sqlite') == database,
           'the damaged database was replaced')
    site.expect_data()
