"""The masters' advice about starting, stopping and changing the masters."""
import pytest

from neo.protocol.packets import WriteTable
from neo.simulation.simulation import Simulation, StateStore

from ..simulation.test_back_in_time import restore, with_a_copy
from ..simulation.test_forcing import goes_on
from ..simulation.test_master_changes import exits, shown, spare
from ..simulation.test_masters import ALL, primary, spares
from . import advised
from .following import Simulated
from .written import Written


@pytest.mark.parametrize('is_forced', [False, True])
def test_a_cluster_is_created(is_forced):
    sim = Simulation()
    sim.autostart = 0
    sim.restart()
    sim.run_for(5)
    neoctl = Simulated(sim)
    if is_forced:
        refusal = neoctl.refused('start', '--force')
        neoctl(*advised(refusal, 'create one with `neoctl start`', 'starting/handlers.py'))
    else:
        neoctl(*advised(neoctl.problems(), '`neoctl start`', 'starting/creation.py'))
    done = sim.commit('C1', o0=1)
    sim.wait(done)
    assert done.tid


def without_a_quorum(*masters, **options):
    site = Written(3, 2, **options)
    site.sim.kill(*site.sim.master_names, *site.sim.storage_names)
    site.sim.restart('S1', *masters)
    site.sim.run_for(10)
    return site


def check_s1_has_everything(site):
    for lost in 'S2', 'S3':
        site.neoctl.run('drop', lost)
    site.neoctl('set', 'replicas', '0')
    site.check_intact('S1')


def test_a_start_is_forced():
    site = without_a_quorum('M1')
    site.neoctl(*advised(site.neoctl.refused('start'), 'what is missing: neoctl start --force'))
    check_s1_has_everything(site)


def test_a_forced_start_does_not_look_lossless() -> None:
    preview = without_a_quorum('M1').neoctl('start', '--force', '-n')
    assert 'it is unknown how many' in preview and 'Check first whether a backup' in preview


def test_a_forced_start_is_overtaken_by_another_term():
    site = without_a_quorum('M1')
    world = site.sim.world

    def lose_the_storage(process, packet):
        if type(packet) is WriteTable:
            world.on_send = None
            world.scheduler.after(0, world.kill, 'S1')
    world.on_send = lose_the_storage
    refusal = site.neoctl.refused('start', '--force')
    site.sim.restart('S1')
    site.sim.run_for(10)
    assert 'RECOVERING' in site.neoctl(*advised(refusal, 'has begun: check `neoctl print summary`'))
    site.neoctl('start', '--force')
    check_s1_has_everything(site)


def test_a_forced_start_meets_the_campaign_of_another_master():
    site = without_a_quorum('M1', masters=3, stateful=ALL)
    sim = site.sim
    sim.world.network.cut('S2', 'M1')   # only M2 can be elected
    sim.restart('M2', 'S2')
    assert sim.run_for(30, sim.world.node('M1').voter.is_led)
    sim.freeze('M2')
    refusal = site.neoctl.refused('start', '--force')
    sim.kill('M2', 'S2')
    sim.run_for(10)
    command = advised(refusal, 'about to start the cluster: check `neoctl print summary`')
    assert 'RECOVERING' in site.neoctl(*command)
    site.neoctl('start', '--force')
    check_s1_has_everything(site)


def test_the_loss_in_an_old_database_is_shown():
    sim, lost = with_a_copy(stateful=('M1',))
    restore(sim)
    sim.run_for(30)
    neoctl = Simulated(sim)
    losses = neoctl(*advised(neoctl.problems(), 'what is lost with `neoctl start --force -n`',
                             'obstacles.py'))
    assert '%x' % lost in losses and not sim.running()
    neoctl('start', '--force')
    goes_on(sim, 1)


def test_the_primary_stops_with_the_cluster():
    site = Written()
    site.neoctl(*advised(site.neoctl.refused('kill', 'M1'), 'stop the cluster with neoctl stop'))
    site.sim.run_for(5)
    assert site.sim.world.node('M1') is None
    site.sim.restart()
    site.check_intact('S1', 'S2')


def test_the_admin_nodes_are_listed():
    neoctl = Simulated(Simulation().start())
    refusal = neoctl.refused('drop', 'A7')
    assert 'A1' in neoctl(*advised(refusal, 'no admin node %s: see neoctl print node'))


@pytest.mark.parametrize('stateful', [(), ('M1',)])
def test_the_only_master_moves(stateful):
    site = Written(stateful=stateful)
    refusal = site.neoctl.refused('drop', 'M1')
    spare(site.sim)
    site.neoctl(*advised(refusal, 'To move it: neoctl add master ADDRESS --replace %s',
                         ADDRESS='m2:10000'))
    site.check_intact('S1', 'S2')
    assert primary(site.sim) == 'M2' and site.sim.world.node('M1') is None


def test_a_dry_run_adds_no_master():
    site = Written(stateful=('M1',))
    spare(site.sim)
    assert 'the masters would be' in site.neoctl('add', 'master', 'm2:10000', '-n')
    assert list(shown(site.sim)) == ['M1']


def test_a_waiting_master_is_added():
    site = Written(stateful=('M1',))
    spare(site.sim)
    site.neoctl(*advised(site.log(), 'and waits for `neoctl add master %s`'))
    site.sim.kill('M1')
    site.check_intact('S1', 'S2')


def test_a_dropped_master_returns():
    site = Written(masters=3, stateful=ALL)
    sim = site.sim
    site.neoctl('drop', spares(sim)[0])
    sim.run_for(2)
    (name, _, last_words), = exits(sim)
    sim.restart(name)
    site.neoctl(*advised(last_words, 'start it and run `neoctl add master %s`'))
    site.check_intact('S1', 'S2')
    assert sim.primary().tables.in_force.masters == ALL


def test_a_failed_hand_over_is_repeated():
    site = Written(masters=3, stateful=ALL)
    sim, neoctl = site.sim, site.neoctl
    successor = spares(sim)[0]
    sim.freeze(successor)
    refusal = neoctl.refused('set', 'primary', successor)
    sim.kill(successor)
    sim.restart(successor)
    sim.run_for(10)
    assert primary(sim) in neoctl(*advised(refusal, 'recovering. Check `neoctl print primary`'))
    neoctl('set', 'primary', successor)
    site.check_intact('S1', 'S2')
    assert primary(sim) == successor


def test_a_master_gets_its_vote_with_a_state_file():
    site = Written(stateful=('M1',))
    sim, neoctl = site.sim, site.neoctl
    spare(sim, has_state=False)
    assert 'Restart each with --state' in neoctl('add', 'master', 'm2:10000')
    assert 'start it with --state' in neoctl.refused('set', 'primary', 'M2')
    sim.kill('M2')
    sim.world.machines['M2'].store = StateStore()
    sim.restart('M2')
    sim.run_for(10)
    neoctl('set', 'primary', 'M2')
    site.check_intact('S1', 'S2')
    assert primary(sim) == 'M2'
