"""What the status and neoctl itself advise about missing, new and leaving nodes."""
import json
from random import Random

import pytest

from neo.configuration.options import MASTER
from neo.ctl.node import Ctl
from neo.protocol.packets import SetClusterState
from neo.protocol.types import ClusterState
from neo.scripts.daemon.checks import check_surroundings
from neo.scripts.daemon.readiness import why_not_up_to_date
from neo.simulation.disk import Disk
from neo.simulation.network import FIN
from neo.simulation.simulation import Simulation

from ..scripts.test_options import BASE, parsed
from ..simulation.clusters import cut_off
from ..simulation.test_master_changes import spare
from ..simulation.test_reachability import cut
from . import advised
from .following import Simulated

VOTERS = {'masters': 3, 'stateful': ('M1', 'M2', 'M3')}
IMPATIENT = '--timeout', '0.001'


def cluster(storages=2, **options):
    sim = Simulation(storages=storages, replicas=1, partitions=3, **options)
    sim.verifies_addresses = True
    commit(sim.start())
    return sim, Simulated(sim)


def commit(sim):
    outcome = sim.commit('C1', o0=1, o1=1, o2=1)
    sim.wait(outcome)
    assert outcome.tid
    sim.run_for(2)


def start_storage(sim):
    sim.storage_names.append('S9')
    sim._add('S9', sim._storage, Disk(Random(1)))
    sim.restart('S9')
    sim.run_for(2)


def lose(sim, name):
    sim.kill(name)
    sim.storage_names.remove(name)
    sim.run_for(5)


def assert_healthy(neoctl):
    neoctl.wait(40)
    commit(neoctl.sim)
    assert (neoctl.problems(), neoctl.advice(), neoctl.sim.judge()) == ('', '', [])


def partitions_of(sim, id):
    return sim.primary().tables.in_force.rows_of(id)


@pytest.mark.parametrize('adviser', ['client', 'status', 'late admin'])
def test_a_new_cluster(adviser):
    sim = Simulation()
    sim.autostart = 0
    sim.restart()
    sim.run_for(2)
    if adviser == 'late admin':
        sim.kill('A1')
        sim.restart('A1')
        sim.run_for(2)
    neoctl = Simulated(sim)
    if adviser == 'client':
        sim.wait(outcome := sim.commit('C1', o0=1), seconds=1000)
        neoctl(*advised(str(outcome.error), 'New cluster? Run `neoctl start`'))
    else:
        neoctl(*advised(neoctl.advice(), 'If the cluster is new, then run `neoctl start`'))
    assert_healthy(neoctl)


def test_nodes_that_the_start_waits_for_are_lost():
    sim, neoctl = cluster()
    sim.kill('M1')
    lose(sim, 'S1')
    sim.restart('M1')
    sim.run_for(10)
    neoctl(*advised(neoctl.advice(), 'permanently lost, run `neoctl start --force`', 'health.py'))
    commit(sim)
    assert not sim.judge()


@pytest.mark.parametrize('storages', [2, 3])
@pytest.mark.parametrize('rebuild_after', ['never', '1h'])
def test_a_lost_storage(storages, rebuild_after):
    sim, neoctl = cluster(storages, **VOTERS)
    neoctl('set', 'rebuild-after', rebuild_after)
    lose(sim, 'S2')
    advice = neoctl.advice()
    start_storage(sim)
    neoctl(*advised(advice, 'start a new one, and run `neoctl drop %s`', 'health.py'))
    neoctl(*advised(advice, '`, `neoctl add all`', 'health.py'))
    neoctl(*advised(advice, '` and `neoctl tweak`', 'health.py'))
    assert_healthy(neoctl)


@pytest.mark.parametrize('adviser', ['summary', 'status'])
def test_missing_copies(adviser):
    sim, neoctl = cluster(3)
    neoctl('set', 'replicas', '2')
    if adviser == 'summary':
        neoctl(*advised(neoctl('print', 'summary'), 'copies of %s: %srun `neoctl tweak`'))
    else:
        neoctl(*advised(neoctl.advice(), 'Run `neoctl tweak`', 'health.py'))
    assert_healthy(neoctl)


@pytest.mark.parametrize('adviser', ['summary', 'status'])
def test_missing_copies_need_another_storage(adviser):
    sim, neoctl = cluster(**VOTERS)
    lose(sim, 'S2')
    neoctl('drop', '--now', 'S2')
    advice, summary = neoctl.advice(), neoctl('print', 'summary')
    start_storage(sim)
    if adviser == 'summary':
        neoctl(*advised(summary, 'start a new storage, run `neoctl add all`'))
        neoctl(*advised(summary, 'copies of %s: %srun `neoctl tweak`'))
    else:
        neoctl(*advised(advice, 'Start a new storage, and run `neoctl add all`'))
        neoctl(*advised(advice, 'a new storage, and run `neoctl add all`, then `neoctl tweak`',
                        'health.py'))
    assert_healthy(neoctl)


def test_a_new_storage():
    sim, neoctl = cluster()
    start_storage(sim)
    advice = neoctl.advice()
    neoctl(*advised(advice, 'Run `neoctl add all`', 'health.py'))
    neoctl(*advised(advice, 'Run `neoctl add all`, then `neoctl tweak`', 'health.py'))
    assert_healthy(neoctl)
    assert partitions_of(sim, 'S3')


def test_the_probe_of_a_new_storage_leads_to_its_partitions():
    sim, neoctl = cluster()
    start_storage(sim)
    storage = sim.world.node('S9')
    summary = neoctl(*advised(why_not_up_to_date(storage),
                              'has no partitions: see `neoctl print summary`'))
    neoctl(*advised(summary, 'not added (neoctl add all', 'commands/summary.py'))
    neoctl(*advised(summary, 'not added (neoctl add all, then neoctl tweak', 'commands/summary.py'))
    assert_healthy(neoctl)
    assert why_not_up_to_date(storage) is None


def test_a_retired_admin_node():
    sim, neoctl = cluster()
    sim._add('A2', sim._admin)
    sim.restart('A2')
    sim.run_for(5)
    sim.kill('A2')
    sim.run_for(5)
    neoctl(*advised(neoctl.advice(), 'If it was retired, run `neoctl drop %s`'))
    assert_healthy(neoctl)


def test_an_unreachable_primary():
    sim, neoctl = cluster(**VOTERS)
    cut(sim, ['C1'], sim.primary().name)
    sim.run_for(25)
    other = 'M2' if sim.primary().id == 'M1' else 'M1'
    neoctl(*advised(neoctl.advice(), 'move the primary with `neoctl set primary MASTER`',
                    'health.py', MASTER=other))
    assert_healthy(neoctl)


def test_unknown_names():
    _, neoctl = cluster()
    assert 'S2 | storage' in neoctl(*advised(
        neoctl.refused('drain', 'typo'), 'there is no node %s: see `neoctl print node`',
        'summary.py'))
    assert neoctl(*advised(
        neoctl.refused('drop', 'M7'), 'there is no master %s: see `neoctl print node master`',
        'commands/masters.py')).startswith('M1 | master')


def test_a_drained_storage_is_dropped():
    sim, neoctl = cluster(3)
    neoctl(*advised(neoctl('drain', 'S3'), 'To remove it: neoctl drop %s', 'commands/storages.py'))
    lose(sim, 'S3')
    assert_healthy(neoctl)


@pytest.mark.parametrize('adviser', ['drain', 'summary'])
def test_a_drained_storage_is_used_again(adviser):
    sim, neoctl = cluster(3)
    said = neoctl('drain', 'S3')
    if adviser == 'drain':
        neoctl(*advised(said, 'To use it again: neoctl drain --cancel %s', 'commands/storages.py'))
        neoctl(*advised(said, '--cancel %s, then neoctl tweak', 'commands/storages.py'))
    else:
        said = neoctl('print', 'summary')
        neoctl(*advised(said, 'it gets no partitions until `neoctl drain --cancel %s`',
                        'summary.py'))
        neoctl(*advised(said, '--cancel %s` and `neoctl tweak`', 'summary.py'))
    assert_healthy(neoctl)
    assert partitions_of(sim, 'S3')


@pytest.mark.parametrize('command', ['drain', 'drop'])
def test_a_storage_that_is_still_leaving_is_kept(command):
    sim, neoctl = cluster(3)
    before = len(partitions_of(sim, 'S3'))
    cut_off(sim, 'S1')
    said = neoctl.refused(command, 'S3', *IMPATIENT)
    if command == 'drain':
        look = advised(said, 'drained, in the background. Check the progress with `neoctl print'
                       ' summary`')
        keep = advised(said, 'To keep its partitions, run `neoctl drain --cancel %s`')
        refill = advised(said, 'drain --cancel %s`, then `neoctl tweak`', 'commands/storages.py')
    else:
        look = advised(said, 'dropped, in the background. Check the progress with `neoctl print'
                       ' summary`')
        keep = advised(said, 'To keep it, run `neoctl drop --cancel %s`', 'commands/storages.py')
        refill = advised(said, 'drop --cancel %s`, then `neoctl tweak`', 'commands/storages.py')
    assert 'S3: waiting for other storages to replicate' in neoctl(*look)
    neoctl(*keep)
    neoctl(*refill)
    sim.world.network.mend_all()
    assert_healthy(neoctl)
    assert len(partitions_of(sim, 'S3')) == before


@pytest.mark.parametrize('command', ['drain', 'set primary'])
def test_a_hand_over_outlasts_the_command(command):
    sim, neoctl = cluster(**VOTERS)
    old = sim.primary().id
    new = 'M2' if old == 'M1' else 'M1'
    if command == 'drain':
        look = advised(neoctl.refused('drain', old, *IMPATIENT), 'yet: see `neoctl may-stop %s`')
        expected = old + ' can be stopped'
    else:
        look = advised(neoctl.refused('set', 'primary', new, *IMPATIENT),
                       'check the result with `neoctl print primary`')
        expected = new
    assert_healthy(neoctl)
    assert neoctl(*look) == expected


def test_a_master_that_is_not_listed():
    remark, = check_surroundings(parsed(
        MASTER, *BASE, '-m', '127.0.0.1:1 127.0.0.1:2', '--state', 'x', '-b', '127.0.0.3:0'))
    sim, neoctl = cluster(**VOTERS)
    spare(sim)
    neoctl(*advised(remark.replace('127.0.0.3:0', 'm4:10000'),
                    'waits until `neoctl add master %s`', 'checks.py'))
    assert_healthy(neoctl)
    assert 'm4:10000' in neoctl('print', 'node', 'master')


def test_an_incomplete_change_of_the_masters():
    sim, neoctl = cluster(**VOTERS)
    name = spare(sim)
    tables = sim.primary().tables
    before = tables.newest.key

    def freeze_once_listed():
        if tables.newest.key == before:
            sim.world.scheduler.after(.0001, freeze_once_listed)
        else:
            sim.freeze(name)
    freeze_once_listed()
    command = 'add', 'master', 'm4'
    look = advised(neoctl.refused(*command, *IMPATIENT),
                   'may be incomplete: check `neoctl print node master`')
    assert 'M3 | master' in neoctl(*look)
    sim.thaw(name)
    neoctl(*command)
    assert_healthy(neoctl)
    assert 'm4:10000 | RUNNING' in neoctl(*look)


def test_a_command_whose_result_is_unknown():
    sim, neoctl = cluster(3, **VOTERS)
    command = 'set', 'replicas', '2', '-y'      # or else its survey fails, and nothing is sent
    sim.freeze(sim.primary().name)
    look = advised(neoctl.refused(*command), 'Result unknown: check `neoctl print summary`')
    sim.run_for(20)
    assert json.loads(neoctl(*look, '--json'))['replicas'] == 1
    neoctl(*command)
    assert json.loads(neoctl(*look, '--json'))['replicas'] == 2


def order_stop(sim):
    stop = Ctl(Random(1), sim.admin, SetClusterState(ClusterState.STOPPING), timeout=1)
    sim.add_operator('O1', lambda *_: stop, lambda _: None)
    sim.restart('O1')
    return stop


def test_a_stopping_cluster_is_not_to_be_forced():
    sim, neoctl = cluster()
    sim.freeze('S2')
    order_stop(sim)
    sim.run_for(1)
    assert neoctl.advice() == 'Wait until the cluster has stopped.'


def test_neoctl_misses_the_end_of_a_stop():
    sim, neoctl = cluster()
    stop, network = order_stop(sim), sim.world.network
    assert sim.run_for(1, lambda: any(end.machine.name == 'O1' and list(end.flight) == [FIN]
                                      for end in network.ends))
    network.cut('A1', 'O1')
    assert sim.run_for(2, lambda: stop.failure)
    look = advised(stop.failure, 'finish within %g s. Check `neoctl print summary`')
    assert 'no admin node' in neoctl.refused(*look)         # it is the last to exit
