"""A site on one machine, without Plone, follows the guide.  Every block that moves or deletes
something is pasted twice, and the site must still have its data."""
import re
import shlex
import time

from ..advice import advised
from .lab import Lab, wait_until
from .manual import is_for_container
from .mishaps import SETTINGS, expect
from .terminal import EXAMPLE_TIME, time_argument

COPY = 'backups', 'Copy the backup off-site', 1
CHECK = 'backups', 'Verify a backup', 2
DRILL = 'backups', 'Verify a backup', 3
TO_FILESTORAGE = 'advanced-backups', 'Restore into a FileStorage', 1
FULL_DISK = 'emergencies', 'The disk is full', 3
LOST_DIRECTORY = 'emergencies', 'If neo-cluster is lost or stolen'
DAMAGED = 'emergencies', 'The database is damaged'
REBUILD = 'lost-machine', 'Rebuild an installation'
FETCH = 'lost-machine', 'Rebuild an installation', 1
RESTORE = 'lost-machine', 'Rebuild an installation', 2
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
    assert count not in root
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

    def application(self) -> str:
        """Return the command that checks all earlier edits without a cache, and makes another."""
        command = ('rm -rf /var/cache/neo/main/*; /opt/app/bin/python -c %s %d'
                   % (shlex.quote(APPLICATION), self._edits))
        self._edits += 1
        return command

    def expect_data(self) -> None:
        self.machine.run(self.application())

    def forget_edit(self) -> None:
        """The next check must not find the last edit."""
        self._edits -= 1

    def neoctl(self, words: list[str], *more: str) -> str:
        return self.type(shlex.join(['neoctl', *words, *more]))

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
    _investigate(site)
    _go_back(site)
    _change_keys(site)
    _type_the_rest(site)
    site.paste_twice(*FULL_DISK)
    site.expect_data()
    _move_files(site)
    _lose_files(site)
    _lose_the_machine(site)
    _lose_the_disk(site)
    # The part `zeo` runs the blocks about ZEO's file.
    lab.manual.expect_used(lambda script: not is_for_container(script)
                           and '/srv/plone/var' not in script)


def _get_an_alert(site: Site) -> None:
    site.lab.substitute('a command gets the alert, instead of a mail server')
    site.machine.write(SETTINGS,
                       '[admin]\nalert-command = cat >>/tmp/alerts\nbackup-max-age = 1min\n')
    site.lab.follow(site.machine, 'alerts', 'Get alerts from an installation')
    site.machine.run('grep TEST /tmp/alerts')
    wait_until(lambda: site.machine.run('grep "WARNING.*backup" /tmp/alerts'), 120)


def _back_up(site: Site) -> None:
    site.back_up()
    site.lab.follow(site.machine, 'emergencies', 'The backup fails, or is damaged', 1)
    site.type(site.lab.manual.quoted(*COPY[:2], 'touch ' + BACKUP))
    site.paste_twice(*COPY)
    site.paste_twice(*DRILL)
    site.paste_twice(*TO_FILESTORAGE, replace={" --at '2026-12-19 22:00 +01:00'": ''})


def _investigate(site: Site) -> None:
    """The page says that an installation types the container's `neoctl` commands without Docker."""
    lab = site.lab
    sections = [('investigate', heading) for heading in lab.manual.sections('investigate')]
    sections += [('troubleshooting', 'Find out what conflicts'),
                 ('troubleshooting', 'Identify an object')]
    for section in sections:
        for command, *_ in lab.manual.blocks(*section):
            if command.startswith('docker exec NEO neoctl'):
                site.type(command.removeprefix('docker exec NEO ').replace('0xf0d', '0x1'))
    lab.follow(site.machine, 'investigate', 'Take the past from a backup', 3,
               {" --at '2026-12-19 22:00 +01:00'": '', 'plone:': 'nobody:'})
    read = ('import ZODB.FileStorage as module; module.FileStorage("/srv/past/Data.fs",'
            ' read_only=True, blob_dir="/srv/past/blobs").load(bytes(8))')
    site.type('runuser -u nobody -- /opt/app/bin/python -c %s' % shlex.quote(read))


def _go_back(site: Site) -> None:
    """A refused attempt has made a backup too, which must not become the default."""
    site.back_up()
    site.expect_data()
    restore = advised(site.type('cd /tmp; ! neoctl restore'),
                      'its backup directory, run `neoctl restore --in-place`')
    expect('add -y' in site.type('! neoctl restore --in-place'), 'nobody was asked')
    output = site.type('cd /tmp; ' + shlex.join(['neoctl', *restore, '-y']))
    expect('is rolled back and compared' in output, output)
    before_removal, _, result = output.partition('truncating the cluster')
    undo = advised(before_removal, '`neoctl restore --in-place %s`')
    expect(advised(result, '`neoctl restore --in-place %s`') == undo, output)
    site.forget_edit()
    site.expect_data()
    output = site.neoctl(undo, '-y')
    expect('is restored and compared: 1 transaction added' in output, output)
    site.type('neoctl resume -y')
    site.expect_data()


def _type_the_rest(site: Site) -> None:
    """Run the blocks that need no accident."""
    lab, machine = site.lab, site.machine
    lab.follow(machine, 'backups', 'Back up and restore', 1)
    lab.follow(machine, 'emergencies', 'Emergencies', 1)
    lab.follow(machine, 'emergencies', 'The disk is full', 2)
    lab.follow(machine, 'emergencies', 'Somebody deleted content', 1)
    site.back_up()
    lab.follow(machine, 'emergencies', 'The backup has diverged', 1)
    lab.follow(machine, *CHECK)

    evening = int(time.time())
    # A time includes the whole of its second.
    wait_until(lambda: expect(time.time() > evening + 1, 'the evening has not passed'))
    for block in (('backups', 'Restore a backup', 1),
                  ('emergencies', 'The site must go back to last night', 2)):
        site.expect_data()
        command, = lab.manual.block(*block)
        site.type(command.replace(EXAMPLE_TIME, time_argument(evening)) + ' -y')
        site.forget_edit()
    site.type('neoctl resume -y')
    site.expect_data()
    site.back_up()
    command, = lab.manual.block('advanced-backups', 'Restore one object', 1)
    site.type(command.replace('0x1a2b', '0x0').replace(EXAMPLE_TIME, time_argument(evening)))
    site.forget_edit()
    site.expect_data()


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


def _lose_the_machine(site: Site) -> None:
    """Only the vault is left.  The edit after the last copy is lost, as the page says."""
    lab = site.lab
    site.back_up()
    site.paste_twice(*COPY)
    site.expect_data()
    site.forget_edit()
    site.machine = machine = lab.machine('db1', [lab.with_packages('git rsync')])
    machine.run('kill $(cat /run/sshd.pid)')
    lab.follow(machine, 'lost-machine', 'The machine is lost')
    lab.follow(machine, *REBUILD)
    lab.follow(machine, *FETCH)
    lab.follow(machine, *RESTORE, replace={'--in-place': '--in-place -y'})
    site.type('python3 -m venv --without-pip /opt/app')
    lab.follow(machine, *REBUILD, 3, replace={'--user plone': '--user root',
                                              '/srv/plone/.venv': '/opt/app'})
    site.expect_data()
    site.type('neoctl resume -y')
    site.back_up()
    site.paste_twice(*COPY)
    expect(site.vault.run('ls neo-copy/main') == machine.run('ls ' + BACKUP),
           'the vault lacks the new backup')


def _lose_the_disk(site: Site) -> None:
    """An application that keeps trying must find the old site, and never begin a new one."""
    def install_on_empty_disk() -> str:
        site.nodes('stop')
        site.type('rm -rf %s; mkdir %s' % (DATA, DATA))
        return site.type('neoctl install neo-cluster/localhost.tar')

    site.back_up()
    output = install_on_empty_disk()
    application = site.machine.start(site.application())
    site.neoctl(advised(output, 'To restore it, run `neoctl restore --in-place`'), '-y')
    said, _ = application.communicate(timeout=120)
    expect(application.returncode == 0, said)
    site.back_up()

    # Without that record, the installer only warns.
    site.type('rm neo-cluster/used-backup', 'chmod 0 %s/*.neobackup' % BACKUP)
    output = install_on_empty_disk()
    site.type('chmod 600 %s/*.neobackup' % BACKUP)
    site.neoctl(advised(output, 'restored it with `neoctl restore --in-place`'), '-y')
    site.expect_data()
    site.back_up()

    output = install_on_empty_disk()
    output = site.neoctl(advised(output, 'site instead, run `neoctl resume --accept-data`'), '-y')
    move, = re.findall('`(mv .*?)`', output)
    site.type(move, '! { %s; }' % move, 'neobackup --check %s.before-*' % BACKUP)
    site.machine.run('/opt/app/bin/python -c %s 0' % shlex.quote(APPLICATION))
    site.back_up()
