"""One machine under a real systemd."""
from collections.abc import Iterator
from contextlib import contextmanager, suppress
from functools import partial

from .cache import Failure
from .lab import Lab, wait_until
from .machine import Machine
from .steps import INSTALLATION
from .systemd_guest import Guest

NODES = MASTER, STORAGE, ADMIN = 'neo-master', 'neo-storage@storage_1', 'neo-admin'
ONE_MACHINE = {'db1 db2 db3': 'db1'}
WITHOUT_ASKING = {'neoctl deploy': 'neoctl deploy -y'}
SETTINGS = 'neo-cluster/settings/neo.conf'
APPLICATION = '''
import sys, ZODB
from neo.client.Storage import Storage
db = ZODB.DB(Storage('db1:10000', 'main', ca='neo-cluster/ca/ca.crt',
                     cert='neo-cluster/ca/application.crt', key='neo-cluster/ca/application.key'))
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

    def value(self, unit: str, name: str) -> str:
        return self.guest.run('systemctl show --value --property %s %s' % (name, unit)).strip()

    @contextmanager
    def restarting(self, *expected: str) -> Iterator[None]:
        before = {node: self.value(node, 'MainPID') for node in NODES}
        yield
        restarted = [node for node in NODES if self.value(node, 'MainPID') != before[node]]
        if restarted != list(expected):
            raise Failure('%s were restarted, instead of %s' % (restarted, list(expected)))

    def wait_for_success(self, job: str) -> None:
        self.guest.wait_for('journalctl -b -o cat -u %s | grep ^Finished' % job)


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
    """Install, change settings, operate the units, reboot, and uninstall."""
    with _open_cluster(lab) as cluster:
        lab.follow(cluster.operator, *INSTALLATION, replace=ONE_MACHINE | WITHOUT_ASKING)
        cluster.expect_serving()
        _change_settings(cluster)
        _start_and_stop(cluster)
        _reload(cluster)
        _read_warnings(cluster)
        _reboot_a_week_later(cluster)
        _uninstall(cluster)


def _change_settings(cluster: Cluster) -> None:
    lab, operator = cluster.lab, cluster.operator
    with cluster.restarting(ADMIN):
        lab.follow(operator, 'install', 'Change settings',
                   replace=WITHOUT_ASKING | {'mail.example.com': 'localhost'})

    # The setting is valid, but systemd hides /home from the nodes.
    cluster.guest.run('install -d -o neo /home/logs')
    working = operator.path(SETTINGS).read_text()
    operator.write(SETTINGS, working + '[storage]\nlogfile = /home/logs/storage.log\n')
    lab.type(operator, ['! neoctl deploy -y'])
    cluster.guest.type('! grep -r /home/logs /etc/neo/*.conf')
    cluster.guest.type('journalctl -p err -o cat -u %s | grep /home/logs' % STORAGE)
    cluster.expect_serving()
    operator.write(SETTINGS, working)
    with cluster.restarting():
        lab.type(operator, ['neoctl deploy -y'])


def _start_and_stop(cluster: Cluster) -> None:
    def type_command(start: str) -> None:
        cluster.guest.type(cluster.lab.manual.quoted('emergencies', 'Start and stop nodes', start))
    type_command("systemctl status 'neo-")
    with cluster.restarting(STORAGE):
        type_command('systemctl restart')
    type_command('journalctl')
    cluster.expect_serving()
    cluster.guest.type(cluster.lab.manual.quoted('backups', 'Back up and restore',
                                                 'systemctl start neobackup'))
    type_command('systemctl stop')
    cluster.guest.type('! pgrep -a -u neo -f "neo(master|storage|admin)"')
    cluster.guest.type('! systemctl is-failed ' + ' '.join(NODES))
    type_command('systemctl start neo-master')
    cluster.expect_serving()


def _reload(cluster: Cluster) -> None:
    with cluster.restarting():
        cluster.guest.type('systemctl reload ' + ' '.join(NODES))
        cluster.expect_serving()


def _read_warnings(cluster: Cluster) -> None:
    guest = cluster.guest
    warnings = "journalctl -p warning -o cat -u 'neo*'"
    # Only a reload makes a node look at its key at once.
    guest.type('mv /etc/neo/node.key /etc/neo/away; systemctl reload ' + MASTER)
    guest.wait_for(warnings + ' | grep "WARNING.*node.key"')
    guest.type('mv /etc/neo/away /etc/neo/node.key; systemctl reload ' + MASTER)
    guest.type('chmod 0 /srv/backup/main; ! systemctl start neobackup-check')
    guest.type('chmod 750 /srv/backup/main')
    guest.wait_for(warnings + ' | grep "^neobackup: "')
    guest.type('! %s | grep -E " INFO |starting a new backup"' % warnings)
    guest.type("! journalctl -o cat -u 'neo*' | grep '^<[0-7]>'")


def _reboot_a_week_later(cluster: Cluster) -> None:
    guest = cluster.guest
    guest.shut_down()
    guest.boot(days_later=8)
    cluster.expect_serving()
    guest.type("! journalctl -b -1 -o cat -u 'neo*' | grep -E 'timed out. Killing|SIGKILL'")
    cluster.wait_for_success('neobackup')
    cluster.wait_for_success('neobackup-check')
    # The exit status 3 means that the unit is not running.
    guest.type(cluster.lab.manual.quoted('backups', 'Back up and restore',
                                         'systemctl status neobackup-check') + ' || [ $? = 3 ]')


def _uninstall(cluster: Cluster) -> None:
    guest = cluster.guest
    guest.type('! neoctl uninstall')
    guest.type(cluster.lab.manual.quoted(
        'operations', 'Remove a machine', 'neoctl uninstall --force'))
    for check in ('! pgrep -a -u neo', 'test ! -e /opt/neo',
                  "! find /etc/systemd/system -name 'neo*' | grep .",
                  "! systemctl list-units --all --plain --no-legend 'neo*' | grep .",
                  'ls /var/lib/neo/main/*.sqlite /srv/backup/main/*'):
        guest.type(check)
