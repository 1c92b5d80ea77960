"""One machine under a real systemd."""
from collections.abc import Iterator
from contextlib import contextmanager, suppress
from functools import partial

from .cache import Failure
from .lab import Lab, wait_until
from .machine import Machine
from .mishaps import expect
from .steps import INSTALLATION
from .systemd_guest import Guest

UNIT = 'neoserver'
ONE_MACHINE = {'db1 db2 db3': 'db1'}
VARIABLES = 'neo-cluster/neo.env'
APPLICATION = '''
import sys, ZODB
from neo.client.Storage import Storage
db = ZODB.DB(Storage('db1:10000', 'main', secret_file='neo-cluster/secret'))
with db.transaction() as connection:
    assert connection.root().get('commits', 0) == int(sys.argv[1])
    connection.root.commits = int(sys.argv[1]) + 1
db.close()
'''


class Cluster:

    def __init__(self, lab: Lab) -> None:
        self.lab = lab
        self.operator: Machine = lab.machine('admin', [lab.with_packages('git python3-venv')])
        self.operator.write('application.py', APPLICATION)
        self.guest = Guest(lab, 'db1', self.operator)
        self._commits = 0

    def expect_serving(self) -> None:
        """All earlier commits are there, and another one succeeds."""
        wait_until(partial(self.operator.run, 'neoctl -f neo-cluster/neoctl.conf print cluster'
                           ' | grep RUNNING'), timeout=120)
        self.operator.run('/opt/neo/bin/python application.py %d' % self._commits)
        self._commits += 1

    def pid(self) -> str:
        return self.guest.run('systemctl show --value --property MainPID ' + UNIT)


@contextmanager
def _open_cluster(lab: Lab) -> Iterator[Cluster]:
    cluster = Cluster(lab)
    try:
        yield cluster
    except Failure:
        with suppress(Failure):
            print(cluster.guest.run("journalctl -n 60 -u 'neo*'"))
        raise


def rehearse(lab: Lab) -> None:
    """Install, change settings, operate the unit, reboot, and uninstall."""
    with _open_cluster(lab) as cluster:
        lab.follow(cluster.operator, *INSTALLATION, replace=ONE_MACHINE)
        cluster.expect_serving()
        _change_settings(cluster)
        _start_and_stop(cluster)
        _reboot(cluster)
        _uninstall(cluster)


def _change_settings(cluster: Cluster) -> None:
    lab, operator = cluster.lab, cluster.operator
    lab.follow(operator, 'install', 'Change settings', replace={'mail.example.com': 'localhost'})
    cluster.expect_serving()

    # The setting is valid, but systemd hides /home from the server.
    cluster.guest.run('install -d -o neo /home/keys; cp -p /etc/neo/secret /home/keys')
    working = operator.path(VARIABLES).read_text()
    operator.write(VARIABLES, working + 'NEO_SECRET_FILE=/home/keys/secret\n')
    said = lab.type(operator, ['! neoctl deploy'])
    expect('NEO_SECRET_FILE' in said and 'back in its previous state' in said, said)
    cluster.expect_serving()
    operator.write(VARIABLES, working)
    before = cluster.pid()
    lab.type(operator, ['neoctl deploy'])
    expect(cluster.pid() == before, 'the server was restarted without a change')


def _start_and_stop(cluster: Cluster) -> None:
    def type_command(start: str) -> None:
        cluster.guest.type(cluster.lab.manual.quoted('emergencies', 'Start and stop nodes', start))
    type_command('systemctl status')
    type_command('journalctl')
    type_command('systemctl stop')
    cluster.guest.type('! pgrep -a -u neo')
    cluster.guest.type('! systemctl is-failed ' + UNIT)
    type_command('systemctl restart')
    cluster.expect_serving()


def _reboot(cluster: Cluster) -> None:
    guest = cluster.guest
    guest.shut_down()
    guest.boot()
    cluster.expect_serving()
    guest.type("! journalctl -b -1 -o cat -u %s | grep -E 'timed out. Killing|SIGKILL'" % UNIT)
    guest.wait_for('neoctl print summary --check')


def _uninstall(cluster: Cluster) -> None:
    guest = cluster.guest
    guest.type('! neoctl uninstall')
    guest.type(cluster.lab.manual.quoted(
        'operations', 'Stop a cluster', 'neoctl uninstall --force'))
    for check in ('! pgrep -a -u neo', 'test ! -e /opt/neo',
                  "! find /etc/systemd/system -name 'neo*' | grep .",
                  "! systemctl list-units --all --plain --no-legend 'neo*' | grep .",
                  'ls /var/lib/neo/main/*.sqlite /srv/backup/main/*'):
        guest.type(check)
