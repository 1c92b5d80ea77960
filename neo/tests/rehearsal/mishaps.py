"""`neoctl deploy` with wrong input, failures and interruptions, on clusters without Plone."""
import re
import shlex

from ..advice import advised
from .cache import Failure
from .lab import Lab
from .machine import Machine

HOSTS = 'db1', 'db2', 'db3'
VARIABLES = 'neo-cluster/neo.env'
# Differs after any change that matters, and after any restart.
STATE = ('find /etc/neo /etc/passwd /etc/supervisor /opt /usr/local/bin -maxdepth 2'
         ' -printf "%p %u %m %i %l\\n" 2>/dev/null | sort; supervisorctl pid all || true')


class Operator:
    """Types on the machine `admin`."""

    def __init__(self, lab: Lab) -> None:
        self.lab = lab
        self.admin = lab.machine('admin', [lab.with_packages('git')])
        self.type('git clone REPOSITORY neo', 'neo/tools/install')

    def __getitem__(self, host: str) -> Machine:
        return self.lab.machines[host]

    def type(self, *commands: str) -> str:
        return self.lab.type(self.admin, commands)

    def state(self) -> dict[str, str]:
        return {name: machine.run(STATE) for name, machine in self.lab.machines.items()
                if machine.pid and machine is not self.admin}

    def changes_nothing(self, command: str, expected: str) -> str:
        before = self.state()
        output = self.type(command)
        expect(re.search(expected, output) and 'Traceback' not in output, output)
        expect(self.state() == before, 'a machine was changed')
        return output

    def refuses(self, command: str, expected: str) -> str:
        return self.changes_nothing('! ' + command, expected)


def neoctl(words: list[str]) -> str:
    return shlex.join(['neoctl', *words])


def expect(condition: object, failure: str) -> None:
    if not condition:
        raise Failure(failure)


def mishaps(lab: Lab) -> None:
    """Refusals, a restart that fails, and a lost directory, on three machines."""
    operator = Operator(lab)
    _refuse_unfit_machines(operator)
    operator.type('neoctl deploy')
    modes = operator['db2'].run('cd /etc/neo; stat -c "%U:%G %a" secret monitor.secret'
                                ' /var/lib/neo/main').splitlines()
    expect(modes == ['root:neo-server 640', 'root:neo 640', 'neo:neo 700'], str(modes))
    operator.changes_nothing('neoctl deploy', 'db3: this machine is up to date')
    _slip_in_variables(operator)
    _lose_the_directory(operator)
    operator.refuses('ssh db3 neoctl uninstall', 'the cluster still has M')
    operator['db1'].run('supervisorctl stop neoserver; mv /var/lib/neo /var/away')
    operator.refuses('neoctl deploy', 'db1: /var/lib/neo/main has disappeared: mount its disk')


def _refuse_unfit_machines(operator: Operator) -> None:
    lab = operator.lab
    db1 = lab.machine('db1', disks=lab.shared_backup())
    db2 = lab.machine('db2', [lab.with_packages('sudo')], disks=lab.shared_backup())
    lab.address('db3')
    operator.type('neoctl init db1 db2 db3 --backup /srv/backup')
    said = operator.refuses('neoctl deploy', 'db3: cannot connect')
    others = neoctl(advised(said, 'name the others: `neoctl deploy HOST…`', HOST='db1 db2'))
    operator.changes_nothing(others + ' -n', 'db2: would create the user neo')

    lab.machine('db3').run('mkdir /srv/backup')
    said = operator.refuses('neoctl deploy', 'db1 and db3 do not share /srv/backup')
    bucket = advised(said, 'a bucket with `neoctl init --backup s3://BUCKET/PREFIX`',
                     BUCKET='backups', PREFIX='site')
    operator.type('cp -a neo-cluster copy', neoctl([*bucket, '--dir', 'copy']))
    db3 = lab.machine('db3', disks=lab.shared_backup())
    said = operator.refuses('neoctl deploy', 'db3: its SSH host key has changed')
    operator.type(*re.findall('`(ssh-keygen .*?)`', said))

    db2.run('useradd -m -p "*" ops; cp -r .ssh ~ops; chown -R ops ~ops/.ssh')
    operator.admin.write('.ssh/config', 'Host db2\nUser ops\n')
    operator.refuses('neoctl deploy', 'db2: the SSH user is not root, and cannot use sudo')
    db2.write('/etc/sudoers.d/ops', 'ops ALL=(ALL) NOPASSWD: ALL\n', 0o440)
    db3.run('mount -t tmpfs -o size=10m tmpfs /opt')
    operator.refuses('neoctl deploy', 'db3: the disk of /opt/neo-releases has 10 MiB free')
    db3.run('umount /opt; mkdir -p /srv/backup/main/photos')
    operator.refuses('neoctl deploy', "has files that are not NEO's, such as photos")
    db3.run('rm -r /srv/backup/main')
    db1.run('useradd --system other')   # its next free id now differs from that of the others


def _slip_in_variables(operator: Operator) -> None:
    working = operator.admin.run('cat ' + VARIABLES)
    operator.admin.write(VARIABLES, working + 'NEO_SMTP = mail\n')
    operator.refuses('neoctl deploy', r'neo.env, line \d+: write NAME=value')
    operator.admin.write(VARIABLES, working + 'NEO_DIR=/srv/new\n')
    operator.refuses('neoctl deploy', 'db1: NEO_DIR has changed, but the database is still in')

    # Only the server can tell that this is wrong.  The other two must not get it.
    operator.admin.write(VARIABLES, working + 'NEO_KEEP=soon\n')
    before = operator.state()
    output = operator.type('! neoctl deploy')
    expect(re.search('db1: .*NEO_KEEP.*back in its previous state', output), output)
    expect(operator.state()['db2'] == before['db2'], 'the next machine was changed')
    operator['db1'].run('! grep soon /etc/neo/neo.env')

    operator.admin.write(VARIABLES, working + 'NEO_KEEP=40d\n')
    operator.type('neoctl deploy db2')
    operator.admin.write(VARIABLES, working)
    operator.changes_nothing('neoctl deploy -n', 'db2 would lose NEO_KEEP')
    expect('db2 would lose NEO_KEEP' in operator.type('neoctl deploy -y'), 'nobody was told')


def _lose_the_directory(operator: Operator) -> None:
    operator.type('rm -r neo-cluster', 'neoctl init db1 db2 db3 --backup /srv/backup --dir new')
    operator.refuses('neoctl deploy --dir new', 'the bundle has none of the secrets')
    operator.lab.follow(operator.admin, 'security', 'If neo-cluster is lost or stolen',
                        replace={'sh -c': 'ssh db1'})
    operator.changes_nothing('neoctl deploy', 'db3: this machine is up to date')
