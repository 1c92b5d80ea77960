"""Three machines, each with a master, a storage and an admin node that sends alerts."""
from typing import Any

import pytest

from neo.admin import web
from neo.admin.alert_polling import Watch
from neo.admin.node import Admin
from neo.cluster.monitoring import health
from neo.cluster.monitoring.machines import machines
from neo.master.node import Master
from neo.master.roster import OVERLAP
from neo.protocol.limits import MAX_ABSENT_ADMINS
from neo.protocol.packets import DescribeCluster, ForgetAdmin, SetMaintenance
from neo.protocol.types import NodeState
from neo.simulation.simulation import CLUSTER, Simulation
from neo.simulation.world import Machine

from .clusters import Neoctl

DB2 = 'S2', 'M2', 'A2'


class Site:

    def __init__(self) -> None:
        self.mails: list[tuple[str, str]] = []      # sender and subject
        self.mute: set[str] = set()                 # admin nodes whose mail does not arrive
        self.destinations: dict[str, int] = {}
        sim = self.sim = Simulation(storages=3, replicas=1, partitions=3, clients=0, masters=3,
                                    stateful=('M1', 'M2', 'M3'), nodes={'master': self._master})
        for name in sim.storage_names:
            sim.world.machines[name].topology = 'db' + name[1]
        sim.world.machines['A1'].make_node = self._admin('admin', 'db1')
        self.ask = Neoctl(sim.start()).ask
        for number in 2, 3:
            self.add_admin('A%d' % number, 'admin', 'db%d' % number)
        self.ids = self.listed()

    @staticmethod
    def _master(*arguments: Any, **options: Any) -> Master:
        master = Master(*arguments, **options)
        master.topology = 'db' + master.name[1]
        return master

    def _admin(self, name: str, label: str) -> Any:
        def make(machine: Machine, rnd: Any) -> Admin:
            def send(alert: Any) -> Any:
                is_delivered = machine.name not in self.mute
                if is_delivered:
                    subject = alert.text.partition(' [site ')[0]
                    self.mails.append((machine.name, subject.partition('] ')[2]))
                return lambda: is_delivered
            admin = Admin(rnd, CLUSTER, self.sim.masters, machine.address, name)
            admin.topology = label
            Watch(admin, self.destinations.get(machine.name, 1), send, machine.name)
            return admin
        return make

    def add_admin(self, machine: str, name: str, label: str = '') -> None:
        self.sim.world.add(Machine(machine, (machine.lower(), 10000), self._admin(name, label)))
        self.sim.restart(machine)
        self.sim.run_for(1)

    def listed(self) -> dict[str, str]:
        """Return the nodes of each machine; those that are down are in lower case."""
        return {machine.name: ' '.join([node.id.lower() if node.state == NodeState.DOWN else node.id
                                        for node in machine.nodes])
                for machine in machines(self.ask(DescribeCluster()).nodes)}

    def subjects(self, seconds: float = 150) -> list[str]:
        self.mails.clear()
        self.sim.run_for(seconds)
        return [subject for _, subject in self.mails]

    def restart(self, *names: str) -> None:
        self.sim.kill(*names)
        self.sim.run_for(1)
        self.sim.restart(*names)


@pytest.fixture
def site() -> Site:
    return Site()


def test_a_dead_machine_is_one_mail_whatever_restarts(site: Site) -> None:
    site.sim.kill(*DB2)
    subject, = site.subjects()
    assert subject == 'WARNING: db2 is down (%s)' % site.ids['db2'].replace(' ', ', ')
    for names in ['A1'], [site.sim.primary().name], ['M1', 'M3', 'S1', 'S3', 'A1', 'A3']:
        site.restart(*names)
        assert not site.subjects()
        assert site.listed()['db2'].islower() and len(site.listed()['db2'].split()) == 3
    site.sim.restart(*DB2)
    subject, = site.subjects()
    assert subject.startswith('OK: db2 is up again (')
    assert [len(ids.split()) for ids in site.listed().values() if ids.isupper()] == [3, 3, 3]


def test_the_machine_of_the_primary_and_of_the_first_sender_dies(site: Site) -> None:
    assert site.sim.primary().name == 'M1'
    site.sim.kill('S1', 'M1', 'A1')
    subject, = site.subjects()
    assert subject.startswith('WARNING: db1 is down (')


@pytest.mark.parametrize('former, is_listed', [('localhost', False), ('db5', True)])
def test_only_localhost_is_replaced_under_another_name(site: Site, former: str,
                                                       is_listed: bool) -> None:
    site.add_admin('A4', former + '-admin', former)
    site.sim.kill('A4')
    site.sim.run_for(1)
    site.add_admin('A5', 'db4-admin', 'db4')
    assert (former in site.listed()) == is_listed


def test_a_moved_admin_node_is_not_taken_for_that_of_localhost(site: Site) -> None:
    site.add_admin('A4', 'localhost-admin', 'localhost')
    site.add_admin('A5', 'moving', 'db5')
    site.sim.run_for(2 * OVERLAP)       # or else it would count as the first one's successor
    site.sim.kill('A4', 'A5')
    site.sim.run_for(1)
    site.add_admin('A6', 'moving', 'db6')
    assert 'localhost' in site.listed() and 'db5' not in site.listed()


def test_a_storage_that_keeps_crashing_is_one_mail(site: Site) -> None:
    site.sim.run_for(1)                 # it is up at each check
    for _ in range(8):
        site.restart('S2')
        site.sim.run_for(9)
    id = site.sim.world.node('S2').id
    assert site.mails == [('A1', 'WARNING: repeatedly: %s on db2 is down' % id)]
    admin = site.sim.world.node('A1')
    metrics, _, _ = web.metrics(admin.latest(), admin.activity, {})
    assert 'neo_node_disconnections_total{node="%s"} 8' % id in metrics
    assert site.subjects(80) == ['OK: %s on db2 is up again' % id]


@pytest.mark.release
def test_a_link_that_keeps_failing_is_one_mail(site: Site) -> None:
    for _ in range(5):
        site.sim.world.isolate('S2')
        site.sim.run_for(10)
        site.sim.world.network.mend_all()
        site.sim.run_for(10)
    (_, subject), = site.mails
    assert subject.startswith('WARNING: repeatedly: %s on db2 is down'
                              % site.sim.world.node('S2').id)


def test_a_deploy_and_its_rollback_send_no_mail(site: Site) -> None:
    world = site.sim.world
    terms = set()
    for name in ['S1', 'M1', 'S2', 'M2', 'S3', 'M3'] * 2:
        terms.add(site.sim.primary().term)
        world.machines[name].process.stop()
        site.sim.run_for(4)
        site.sim.restart(name)
        site.sim.run_for(4)
    assert len(terms) > 3
    assert not site.mails + site.subjects(60)


def test_a_problem_that_ends_while_no_admin_node_runs_gets_its_all_clear(site: Site) -> None:
    site.sim.kill('M3')
    assert site.subjects() == ['WARNING: M3 on db3 is down']
    site.sim.kill('A1', 'A2', 'A3', 'M1', 'M2')
    site.sim.restart()
    assert site.subjects() == ['OK: M3 on db3 is up again']


def test_the_next_admin_node_sends_what_the_first_cannot_and_other_people_get_theirs(
        site: Site) -> None:
    site.mute.add('A1')
    site.destinations['A3'] = 2
    site.restart('A3')
    site.sim.kill('M3')
    site.subjects()
    assert [sender for sender, _ in site.mails] == ['A3', 'A2']


def test_without_masters_each_admin_node_alerts_but_one_sends_the_all_clear(site: Site) -> None:
    site.sim.kill('M1', 'M2', 'M3')
    assert site.subjects() == [
        'CRITICAL: the admin node A%d on db%d cannot reach any master' % (n, n) for n in (1, 2, 3)]
    site.sim.restart()
    assert site.subjects() == ['OK: serving again']


def test_a_dead_admin_node_is_listed_until_it_is_dropped_and_is_no_warning(site: Site) -> None:
    with pytest.raises(Exception, match='A2 is running'):
        site.ask(ForgetAdmin('A2'))
    site.sim.kill('A2')
    assert not site.subjects(60) and site.listed()['db2'].endswith('M2 a2')
    found = site.ask(DescribeCluster())
    assert health.check(found)[0] == health.OK and 'neoctl drop A2' in health.advice(found)[0]
    site.add_admin('A4', 'admin', 'db4')        # the same name elsewhere is another node
    assert site.listed()['db2'].endswith('a2') and site.listed()['db4'] == 'A4'
    site.ask(ForgetAdmin('A2'))
    site.restart(site.sim.primary().name)
    site.sim.run_for(15)
    assert site.listed()['db2'].endswith('M2')
    with pytest.raises(Exception, match='there is no admin node A2'):
        site.ask(ForgetAdmin('A2'))


def test_containers_do_not_pile_up(site: Site) -> None:
    for number in range(3):
        site.add_admin('pod%d' % number, 'watcher')
        site.sim.kill('pod%d' % number)
        site.sim.run_for(25)
    assert site.listed() == site.ids | {'pod2': 'a4'}
    for number in range(MAX_ABSENT_ADMINS + 5):
        site.add_admin('job%d' % number, 'job%d' % number)
        site.sim.kill('job%d' % number)
    site.sim.run_for(25)
    assert len(site.listed()) == 3 + MAX_ABSENT_ADMINS


@pytest.mark.parametrize('label', ['db2', ''])
def test_a_successor_that_comes_before_the_loss_is_noticed_leaves_no_double(
        site: Site, label: str) -> None:
    site.add_admin('old', 'watcher', label)
    site.sim.freeze('old')
    site.add_admin('new', 'watcher', label)
    site.sim.run_for(30)
    listed = ' '.join(site.listed().values())
    assert listed.isupper() and listed.count('A') == 4


def test_maintenance_covers_the_machine_that_the_page_shows(site: Site) -> None:
    message = site.ask(SetMaintenance('db2', 3600)).message
    assert message.startswith('M2, %s are in maintenance' % site.ids['db2'].split()[0])
    site.sim.kill(*DB2)
    assert not site.subjects() and 'Start' not in str(health.advice(site.ask(DescribeCluster())))


def test_a_renamed_localhost_is_not_taken_for_a_namesake(site: Site) -> None:
    site.sim.world.machines['S3'].topology = 'localhost'    # not yet restarted under the new name
    site.restart('S3')
    site.add_admin('A4', 'admin', 'localhost')
    site.add_admin('A5', 'admin', 'db5')
    site.sim.run_for(2 * OVERLAP)
    site.sim.kill('A4', 'A5')
    site.sim.run_for(1)
    site.add_admin('A6', 'admin', 'db4')
    assert 'db5' in site.listed() and site.listed()['localhost'] == 'S3'
