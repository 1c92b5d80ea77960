"""A site on one machine, without Plone, follows the guide.  Every block that moves or deletes
something is pasted twice, and the site must still have its data."""
import shlex
import time

from ..advice import advised
from .lab import Lab, wait_until
from .manual import for_installation
from .mishaps import expect
from .steps import await_backup
from .terminal import EXAMPLE_TIME, time_argument

START = 'try-it', '1. Start a cluster'
COPY = 'backups', 'Copy the backup off-site'
CHECK = 'backups', 'Verify a backup'
DRILL = 'backups', 'Verify a backup', 1
TO_FILESTORAGE = 'advanced-backups', 'Restore into a FileStorage'
LOST_DIRECTORY = 'security', 'If neo-cluster is lost or stolen'
LOST_VOLUME = 'emergencies', 'The volume is lost'
AGREE = {'--in-place': '--in-place -y'}
LATEST = {' --at ' + EXAMPLE_TIME: ''}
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

    def follow(self, page: str, heading: str, number: int = 0,
               replace: dict[str, str] | None = None) -> str:
        """Run a block that is written for a container."""
        commands = self.lab.adapt(self.lab.manual.block(page, heading, number), replace)
        return self.type(*map(for_installation, commands))

    def paste_twice(self, page: str, heading: str, number: int = 0,
                    replace: dict[str, str] | None = None) -> None:
        """The first time must succeed.  The second may refuse."""
        script, = self.lab.adapt([self.lab.manual.script(page, heading, number)], replace)
        self.type('set +e\n' + for_installation(script))
        self.machine.attempt('set +e\n' + for_installation(script))

    def connect_application(self) -> None:
        self.type('python3 -m venv --without-pip /opt/app', 'neoctl install'
                  ' neo-cluster/application.tar --user root --python /opt/app/bin/python')
        self.expect_data()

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

    def nodes(self, action: str) -> None:
        self.type(self.lab.manual.quoted('emergencies', 'Start and stop nodes',
                                         'supervisorctl ' + action))


def rehearse(lab: Lab) -> None:
    site = Site(lab)
    site.machine.run('kill $(cat /run/sshd.pid)')
    lab.follow(site.machine, *START)
    site.connect_application()
    _get_an_alert(site)
    _back_up(site)
    _investigate(site)
    _go_back(site)
    _type_the_rest(site)
    site.type('rm -r neo-cluster')
    site.paste_twice(*LOST_DIRECTORY)
    expect('this machine is up to date' in site.type('neoctl deploy'), 'the directory differs')
    _lose_the_disk(site)
    _lose_the_machine(site)
    _move_files(site)


def _get_an_alert(site: Site) -> None:
    site.lab.substitute('a command gets the alert, instead of a mail server')
    site.type("""echo "NEO_ALERT_COMMAND='cat >>/tmp/alerts'" >>neo-cluster/neo.env""",
              'neoctl deploy')
    site.follow('alerts', 'Get alerts')
    site.machine.run('grep TEST /tmp/alerts')
    check, = site.lab.manual.block('alerts', 'Watch the machine from outside')
    wait_until(lambda: site.machine.run('runuser -u nobody -g neo -- ' + check))


def _back_up(site: Site) -> None:
    await_backup(site.machine)
    site.follow('emergencies', 'The backup fails, or is damaged')
    site.type(for_installation(site.lab.manual.quoted(*COPY, 'touch ')))
    _copy_off_site(site)
    site.paste_twice(*DRILL)
    site.paste_twice(*TO_FILESTORAGE, replace=LATEST)


def _copy_off_site(site: Site) -> None:
    site.machine.write('neo-copy', for_installation(site.lab.manual.script(*COPY)), 0o755)
    site.type('./neo-copy')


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
    site.follow('investigate', 'Take the past from a backup', replace=LATEST)
    site.type(lab.manual.quoted('investigate', 'Take the past from a backup', 'chown ')
              .replace('plone:', 'nobody:'))
    read = ('import ZODB.FileStorage as module; module.FileStorage("/srv/backup/past/Data.fs",'
            ' read_only=True, blob_dir="/srv/backup/past/blobs").load(bytes(8))')
    site.type('runuser -u nobody -- /opt/app/bin/python -c %s' % shlex.quote(read))


def _go_back(site: Site) -> None:
    """Restore the state before an edit, and undo that."""
    evening = int(time.time())
    # A time includes the whole of its second.
    wait_until(lambda: expect(time.time() > evening + 1, 'the evening has not passed'))
    site.expect_data()
    expect('add -y' in site.type('! neoctl restore --at ' + time_argument(evening)),
           'nobody was asked')
    output = site.follow('backups', 'Restore a backup',
                         replace={EXAMPLE_TIME: time_argument(evening), **AGREE})
    expect('is rolled back and compared' in output, output)
    site.forget_edit()
    site.expect_data()
    site.neoctl(advised(output, '`neoctl restore --in-place %s`'), '-y')
    site.type('neoctl resume -y')
    site.expect_data()


def _type_the_rest(site: Site) -> None:
    """Run the blocks that need no accident."""
    site.follow('backups', 'Back up and restore')
    site.follow('emergencies', 'Emergencies')
    site.follow('emergencies', 'The disk is full')
    site.paste_twice('emergencies', 'The disk is full', 1)
    site.follow('emergencies', 'Somebody deleted content')
    await_backup(site.machine)
    site.follow(*CHECK)
    site.expect_data()


def _move_files(site: Site) -> None:
    """The second paste comes after the storage has committed in its new place."""
    places = {'OLD_DIRECTORY': '/var/lib/neo/old', 'NEW_DIRECTORY': DATA}
    site.nodes('stop')
    site.type('cp -a %s /var/lib/neo/old' % DATA, 'rm -r %s/storage.sqlite*' % DATA)
    site.paste_twice(*MOVE, replace=places)
    site.nodes('restart')
    site.expect_data()
    expect(site.lab.paste_block(site.machine, *MOVE, replace=places), 'it was overwritten in use')
    site.nodes('stop')
    expect(site.lab.paste_block(site.machine, *MOVE, replace=places), 'it was overwritten')

    site.type('mkdir /srv/files')
    site.paste_twice(*BLOB_DISK)
    site.nodes('restart')
    site.expect_data()


def _lose_the_disk(site: Site) -> None:
    """An application that keeps trying must find the old site, and never begin a new one."""
    await_backup(site.machine)
    site.nodes('stop')
    site.type('rm -r ' + DATA)
    expect('has disappeared' in site.type('! neoctl deploy'), 'a missing disk was not noticed')
    said = site.type(site.lab.manual.quoted(*LOST_VOLUME, 'mkdir'), 'neoctl deploy')
    expect('applications are refused' in said, said)
    site.follow(*LOST_VOLUME, replace=AGREE)
    site.expect_data()
    site.follow(*LOST_VOLUME, 1, replace={'resume': 'resume -y'})


def _lose_the_machine(site: Site) -> None:
    """Only the vault is left.  The edit after the last copy is lost, as the page says."""
    lab = site.lab
    await_backup(site.machine)
    site.type(for_installation(lab.manual.quoted(*COPY, 'touch ')))
    _copy_off_site(site)
    site.expect_data()
    site.forget_edit()
    site.machine = machine = lab.machine('db1', [lab.with_packages('git rsync')])
    machine.run('kill $(cat /run/sshd.pid)')
    lab.follow(machine, 'lost-machine', 'The machine is lost')
    site.follow('lost-machine', '1. Set up the machine', 1)
    site.follow('lost-machine', '2. Make new secrets', 2)
    site.follow('lost-machine', '3. Fetch the backup')
    site.follow('lost-machine', '4. Start the server', 2)
    site.follow('lost-machine', '5. Restore', replace=AGREE)
    site.type('python3 -m venv --without-pip /opt/app')
    site.follow('lost-machine', '6. Start the site',
                replace={'--user plone': '--user root', '/srv/plone/.venv': '/opt/app'})
    site.expect_data()
    site.type('neoctl resume -y')
    await_backup(machine)
