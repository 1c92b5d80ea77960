"""One machine without Plone, on which an operator backs up, restores, and asks for past states."""
import shlex
from collections.abc import Iterator
from contextlib import closing, contextmanager
from subprocess import Popen
from typing import TextIO

import ZODB
from ZODB.FileStorage import FileStorage

from .disaster import WITH_AWS, fill_in_credentials
from .guide import BACKUP, DATA, LOST_VOLUME, START
from .lab import Lab
from .mishaps import expect, neoctl
from .steps import await_backup

TIMEOUT = 120                   # seconds for a command whose output is read line by line
# Prints the state that it finds.  Then commits each number that it reads, and prints the tid.
APPLICATION = '''
import sys, ZODB, ZODB.config
db = ZODB.DB(ZODB.config.storageFromURL('/etc/neo/clients/main/storage.conf'))
with db.transaction() as connection:
    print('state', connection.root().get('state', 0), flush=True)
for line in sys.stdin:
    with db.transaction() as connection:
        connection.root()['state'] = int(line)
    print('committed 0x' + db.lastTransaction().hex(), flush=True)
db.close()
'''


def read_until(process: 'Popen[str]', text: str) -> str:
    """Return the output up to the first line that has this text."""
    assert process.stdout
    output = ''
    while text not in output:
        line = process.stdout.readline()
        expect(line, 'the command has exited without saying "%s":\n%s' % (text, output))
        output += line
    return output


def read_rest(process: 'Popen[str]') -> str:
    """Return the remaining output, or raise Failure if the command fails."""
    assert process.stdout
    with process:
        output = process.stdout.read()
    expect(process.returncode == 0, output)
    return output


class Application:

    def __init__(self, process: 'Popen[str]', requests: TextIO) -> None:
        self._process = process
        self._requests = requests
        self.first_state = int(read_until(process, 'state ').split()[-1])

    def commit(self, state: int) -> str:
        """Return the tid."""
        print(state, file=self._requests, flush=True)
        return read_until(self._process, 'committed ').split()[-1]


class Site:

    def __init__(self, lab: Lab, name: str) -> None:
        self._lab = lab
        self.machine = lab.machine(name, [lab.with_packages('git')])
        self._backup = BACKUP           # the arguments with which neobackup opens it

    def say(self, text: str) -> None:
        self._lab.say('%s: %s' % (self.machine.name, text.strip().replace('\n', '\n' + ' ' * 12)))

    def type(self, *commands: str) -> str:
        return self._lab.type(self.machine, commands)

    def install(self) -> None:
        self._lab.follow(self.machine, *START)
        self._connect_application()

    def install_with_bucket(self, url: str, endpoint: str) -> None:
        self._backup = url + '/main --encryption-key /etc/neo/backup.key'
        *prepare, _ = self._lab.manual.block(*START)
        bucket = '%s --endpoint %s' % (url, endpoint)
        self.type(*[command.replace('/srv/backup', bucket) for command in prepare])
        fill_in_credentials(self.machine)
        self.type('neoctl deploy')
        self._connect_application()

    def _connect_application(self) -> None:
        self.type('python3 -m venv --without-pip /opt/app', 'mkfifo requests',
                  'neoctl install neo-cluster/application.tar --user root'
                  ' --python /opt/app/bin/python')

    @contextmanager
    def application(self, state: int) -> Iterator[Application]:
        """Run an application, which must find this state."""
        process = self.machine.start('timeout %d /opt/app/bin/python -c %s <requests'
                                     % (TIMEOUT, shlex.quote(APPLICATION)))
        with open(self.machine.path('requests'), 'w') as requests:
            application = Application(process, requests)
            expect(application.first_state == state,
                   'the site has state %d instead of %d' % (application.first_state, state))
            yield application
        read_rest(process)

    def back_up(self) -> None:
        await_backup(self.machine)

    def start_restore(self, words: list[str], on_terminal: bool = False) -> 'Popen[str]':
        """Start neoctl with these arguments."""
        command = neoctl([*words, '-y'])
        if on_terminal:
            command = 'script -qec %s /dev/null' % shlex.quote(command)
        self._lab.say('%s# %s' % (self.machine.name, command))
        return self.machine.start('timeout %d %s' % (TIMEOUT, command))

    def replace_disk(self) -> None:
        """Lose the database, and follow the manual up to the restore."""
        self.type('supervisorctl stop neoserver', 'rm -r ' + DATA,
                  self._lab.manual.quoted(*LOST_VOLUME, 'mkdir'), 'neoctl deploy')

    def listing(self) -> str:
        return self.machine.run(self._neobackup('--list'))

    def state_at(self, time: str) -> int | str:
        """Restore this time into a file.  Return its state, or else the refusal."""
        self.machine.run('rm -rf /tmp/past; install -d -o neo /tmp/past')
        status, output = self.machine.attempt(self._neobackup(
            '--restore', '--to-filestorage', '/tmp/past/Data.fs', '--at', time))
        if status:
            expect('Traceback' not in output, output)
            return output.strip()
        storage = FileStorage(str(self.machine.path('/tmp/past/Data.fs')), read_only=True)
        with closing(ZODB.DB(storage)) as db, db.transaction() as connection:
            return int(connection.root().get('state', 0))

    def _neobackup(self, *arguments: str) -> str:
        return 'cd /tmp; runuser -u neo -- env %sneobackup %s %s' % (
            WITH_AWS, self._backup, shlex.join(arguments))
