"""Masters are added, moved and dropped while a simulated cluster serves."""
from random import Random
from typing import Any

import pytest

from neo.cluster.monitoring import health, summary
from neo.ctl.node import Ctl
from neo.protocol.packets import (ChangeMasters, DescribeCluster, DescribeMaster, ForceStart,
                                  SetClusterState, TableInForce, WriteTable)
from neo.protocol.types import Address, ClusterState
from neo.simulation.master_changes import MasterChanges
from neo.simulation.run import Run
from neo.simulation.simulation import Simulation

from .test_masters import ALL, cluster, primary, spares


def at(name: str | None) -> Any:
    return name and Address(name.lower(), 10000)


def ask(sim: Simulation, packet: Any, admin: Any = None) -> Any:
    """Return neoctl's node once it has left."""
    ended: list[Any] = []
    name = 'O%d' % len(sim.world.machines)
    sim.add_operator(name, lambda machine, rnd: Ctl(rnd, admin or sim.admin, packet),
                     lambda process: ended.append(process.node))
    sim.world.start(name)
    assert sim.run_for(40, lambda: ended)
    return ended[0]


def change(sim: Simulation, add: str | None = None, drop: str | None = None) -> str:
    """Repeat the request as neoctl does, and return the last answer or refusal."""
    for _ in range(100):
        ctl = ask(sim, ChangeMasters(at(add), at(drop), False))
        if ctl.result is not None and ctl.result.done:
            return str(ctl.result.message)
        if ctl.result is None and not ctl.may_repeat:
            break
        sim.run_for(.1)
    return str(ctl.failure)


def spare(sim: Simulation, configured: str = 'old', has_state: bool = True) -> str:
    """Start a new master with the `old` list, the `new` one, or only its `own` address."""
    own = at('M%d' % (len(sim.master_names) + 1))
    name: str = sim.add_master(
        {'old': sim.masters, 'new': [*sim.masters, own], 'own': [own]}[configured], has_state)
    sim.restart(name)
    sim.run_for(1)
    return name


def shown(sim: Simulation) -> dict[str, str]:
    """Return {id: name} of the masters, as `neoctl print node` shows them."""
    return {it.id: it.name for it in ask(sim, DescribeCluster()).result.nodes if it.id[0] == 'M'}


def exits(sim: Simulation) -> list[tuple[str, int, str]]:
    """Return how daemons have exited by themselves."""
    return [it for it in sim.world.exits if it[0][0] != 'O']


def commits(sim: Simulation) -> None:
    assert sim.run_for(20, sim.running)
    outcome = sim.commit('C1', o0=int(sim.world.now * 1000))
    sim.wait(outcome, seconds=20)
    assert outcome.tid and not sim.world.violations


def restart_daemons(sim: Simulation, *names: str) -> None:
    """Kill all masters and storages, and start these masters with their old configuration."""
    sim.kill(*sim.master_names, *sim.storage_names)
    sim.restart(*names, *sim.storage_names)


# -- adding ---------------------------------------------------------------------------------------
@pytest.mark.parametrize('has_state', [False, True])
@pytest.mark.parametrize('configured', ['old', 'new', 'own'])
def test_from_one_master_to_three_and_back(configured: str, has_state: bool) -> None:
    sim = cluster(masters=1, stateful=('M1',) * has_state)
    term = sim.primary().term
    for name in spare(sim, configured), spare(sim, configured):
        assert name not in shown(sim) and name not in sim.primary().tables.newest.masters
        assert name + ' (' in change(sim, add=name)
    assert sim.primary().term == term           # nobody had to reconnect
    assert sim.primary().tables.in_force.masters == ALL[not has_state:]
    sim.kill('M1')
    commits(sim)
    restart_daemons(sim, *ALL)
    commits(sim)
    sim.run_for(3)
    assert shown(sim) == {name: name for name in ALL}
    change(sim, drop='M2')
    assert change(sim, drop='M3') == 'the masters are M1 (m1:10000)'
    sim.run_for(1)
    assert [it[:2] for it in exits(sim)] == [('M2', 0), ('M3', 0)]
    restart_daemons(sim, 'M1')
    commits(sim)
    sim.run_for(3)                      # the admin node reconnects too
    assert not sim.primary().fellows and health.check(ask(sim, DescribeCluster()).result)[0] == 0
    assert not sim.judge()


@pytest.mark.parametrize('configured', ['old', 'new'])
@pytest.mark.parametrize('masters', [1, 3])
def test_a_waiting_master_creates_no_cluster(masters: int, configured: str) -> None:
    """An empty storage and an admin node know only that master, and it has autostart."""
    sim = cluster(masters=masters, stateful=(), storages=1, replicas=0)
    name = spare(sim, configured)
    sim.reconfigured = lambda machine, given: [at(name)]
    sim.kill('A1')
    sim._add('S2', sim._storage, type(sim.world.machines['S1'].disk)(sim.world.rnd))
    sim.restart('A1', 'S2')
    sim.run_for(10)
    assert 'already running' in ask(sim, SetClusterState(ClusterState.RUNNING)).result.message
    waiting = sim.world.node(name)
    assert waiting.state.table is None and not waiting.leads and not exits(sim)
    assert 'waits for `neoctl add master %s:10000`' % name.lower() in waiting.reason
    sim.kill(*ALL[:masters], 'S1')
    sim.restart('S1')                   # which would be enough to elect it
    sim.run_for(10)
    assert waiting.state.table is None and not waiting.leads


def test_new_masters_that_have_met_each_other_wait_too() -> None:
    sim = cluster(masters=1)
    new = [at(name) for name in ALL]
    sim.kill('M1')
    sim.restart(sim.add_master(new), sim.add_master(new))
    sim.run_for(1)
    sim.restart('M1')
    sim.run_for(5)
    sim.reconfigured = lambda machine, given: new
    sim.kill('M1', 'S1', 'S2')
    sim.restart('S1', 'S2')
    sim.run_for(10)
    assert not sim.running()
    assert all('waits for `neoctl add master' in sim.world.node(it).reason for it in ALL[1:])
    sim.restart('M1')
    commits(sim)
    sim.run_for(3)
    for name in ALL[1:]:
        change(sim, add=name)
    assert sim.primary().tables.in_force.masters == ALL


def test_a_sole_master_with_another_name_in_its_list_still_leads() -> None:
    for other in at('nowhere'), at('alias'):
        sim = Simulation()
        sim.world.network.listeners[at('alias')] = sim.world.machines['M1']
        sim.lists['M1'] = [other]
        commits(sim.start())


def test_what_cannot_be_added() -> None:
    sim = cluster()
    key = sim.primary().tables.newest.key
    for name in ALL:
        sim.world.network.listeners[at('alias')] = sim.world.machines[name]
        assert 'is %s' % name in change(sim, add='alias')
    sim.world.network.listeners[at('alias')] = sim.world.machines[spare(sim)]
    assert 'calls itself m4:10000' in change(sim, add='alias')
    for name in 'nowhere', 'S1', 'A1':
        assert 'no master of this cluster answers at' in ask(
            sim, ChangeMasters(at(name), None, False)).failure
    assert 'nobody can connect' in change(sim, add='0.0.0.0')
    assert 'loopback' in change(sim, add='127.0.0.1')
    assert 'cannot replace itself' in change(sim, 'M1', 'M1')
    other = cluster(masters=1, seed=1)
    sim.kill('M4')
    sim.world.machines['M4'].store = other.world.machines['M1'].store
    sim.restart('M4')
    assert 'another cluster' in change(sim, add='M4')
    assert sim.primary().tables.newest.key == key and not exits(sim) and not sim.world.violations


# -- dropping -------------------------------------------------------------------------------------
@pytest.mark.parametrize('is_down', [False, True])
def test_a_dropped_master_exits_stays_out_and_can_be_added_again(is_down: bool) -> None:
    sim = cluster()
    name = spares(sim)[0]
    if is_down:
        sim.kill(name)
    change(sim, drop=name)
    sim.run_for(1)
    assert name not in shown(sim) and name not in sim.primary().tables.in_force.masters
    assert health.check(ask(sim, DescribeCluster()).result)[0] == health.OK
    for node in map(sim.world.node, ('C1', 'A1')):
        assert at(name) not in node.seek.masters
    assert at(name) not in [link.known_as for link in sim.world.node('S1').masters.links]
    if is_down:
        sim.restart(name)
        sim.run_for(2)
    (who, status, message), = exits(sim)
    assert (who, status) == (name, 0) and 'was dropped from the cluster' in message

    restart_daemons(sim, name)          # the storages' configuration names it, and no other runs
    sim.run_for(10)
    assert not sim.running() and 'waits for `neoctl add master' in sim.world.node(name).reason
    sim.restart(*ALL)
    commits(sim)
    change(sim, add=name)
    assert sim.primary().tables.in_force.masters == ALL and shown(sim)[name] == name


@pytest.mark.parametrize('has_state', [False, True])
def test_a_master_that_has_missed_its_drop_gets_no_promise(has_state: bool) -> None:
    """It was the only one, so it campaigns without a pre-vote."""
    sim = cluster(masters=1, stateful=('M1',) * has_state)
    store = sim.world.machines['M1'].store
    old = store and store.load()
    assert change(sim, spare(sim), 'M1') == 'the masters are M2 (m2:10000)'
    sim.run_for(1)
    if has_state:
        store.save(old | {'term': 1000})
    restart_daemons(sim, 'M1')
    sim.run_for(10)
    assert not sim.running() and sim.world.node('S1').state.term < 10
    sim.restart('M2')
    commits(sim)


def test_what_cannot_be_dropped() -> None:
    sim = cluster(masters=1)
    assert 'M1 is the only master' in change(sim, drop='M1')
    change(sim, add=spare(sim))
    sim.kill('M2')
    assert 'M1 is the only running master: first start M2' in change(sim, drop='M1')

    sim = cluster(storages=1, replicas=0)
    down, other = spares(sim)
    change(sim, add=spare(sim))
    sim.kill(down, 'M4')
    assert 'only 2 of the remaining 4 voters are running' in change(sim, drop=other)
    for name in down, 'M4', other:
        assert change(sim, drop=name).startswith('the masters are')
    commits(sim)


def test_the_primary_stays_until_the_storages_reach_its_successor() -> None:
    sim = cluster(masters=1)
    name = spare(sim)
    sim.world.network.cut('S2', name)
    assert 'cannot take over before it is connected with S2' in change(sim, name, 'M1')
    assert primary(sim) == 'M1'
    sim.world.heal()
    assert change(sim, name, 'M1') == 'the masters are M2 (m2:10000)'


def test_the_primary_stays_until_its_successor_reaches_the_other_masters() -> None:
    sim = cluster()
    first, second = spares(sim)
    sim.world.network.cut(first, second)
    sim.run_for(10)
    old = primary(sim)
    assert 'cannot take over before it is connected with M' in change(sim, drop=old)
    sim.world.heal()
    change(sim, drop=old)
    assert sorted(shown(sim)) == [first, second]


def test_a_dry_run_names_the_nodes_that_would_know_no_master() -> None:
    sim = cluster()
    sim.reconfigured = lambda machine, given: [at('M3')]
    sim.kill('C2')
    sim.restart('C2')
    sim.run_for(2)
    key = sim.primary().tables.newest.key
    assert ask(sim, ChangeMasters(None, at('M2'), True)).result.warnings == ()
    sim.freeze('C1')                    # it is not waited for
    warning, = ask(sim, ChangeMasters(None, at('M3'), True)).result.warnings
    assert 'no configured master of %s ' % sim.world.node('C2').id in warning
    assert '`m1:10000 m2:10000`' in warning and sim.primary().tables.newest.key == key


def test_the_local_address_of_a_master_that_is_down_is_kept() -> None:
    """Behind NAT without a hairpin, it is the only way to that master."""
    sim = cluster(storages=3)
    change(sim, drop='M3')
    local = '127.0.0.1', 10000
    sim.world.network.listeners[local] = sim.world.machines['M1']
    sim.reconfigured = lambda machine, given: [local, at('M2')]
    sim.kill('M1', 'S1', 'A1')
    commits(sim)
    sim.restart('S1', 'A1')
    sim.run_for(3)
    admin, storage = sim.world.node('A1'), sim.world.node('S1')
    assert local in admin.seek.masters
    del sim.world.network.listeners[at('M1')]
    sim.restart('M1')
    sim.run_for(5)
    assert [it.seek.address for it in storage.masters.joined()] == [local, at('M2')]


def test_masters_without_state_files_keep_their_ids() -> None:
    sim = cluster(stateful=())
    change(sim, spare(sim, 'new', has_state=False), 'M1')
    expected = {name: name for name in ('M2', 'M3', 'M4')}
    assert shown(sim) == expected
    restart_daemons(sim, 'M1', *expected)
    commits(sim)
    sim.run_for(5)
    assert shown(sim) == expected and all(status == 0 for _, status, _ in exits(sim))


def test_a_master_moves_with_its_state_file() -> None:
    sim = cluster()
    old = spares(sim)[0]
    sim.kill(old)
    name = sim.add_master(sim.masters)
    sim.world.machines[name].store, sim.world.machines[old].store = (
        sim.world.machines[old].store, None)
    sim.restart(name)
    assert 'If it has moved, add `--replace %s`' % old in change(sim, add=name)
    change(sim, name, old)
    assert sim.primary().tables.in_force.masters == ALL and shown(sim)[old] == name


def test_a_state_file_moves_to_another_listed_master() -> None:
    sim = cluster()
    old, new = spares(sim)
    sim.kill(old, new)
    sim.world.machines[new].store = sim.world.machines[old].store
    sim.restart(new)
    sim.run_for(3)
    assert len(shown(sim)) == 3
    change(sim, drop=old)
    assert not sim.world.violations and shown(sim) == {primary(sim): primary(sim), old: new}
    assert old in sim.primary().tables.in_force.masters


# -- faults ---------------------------------------------------------------------------------------
@pytest.mark.parametrize('masters', [1, 3])
@pytest.mark.parametrize('sent', range(1, 22, 2))
def test_the_primary_crashes_in_the_middle_of_a_move(masters: int, sent: int) -> None:
    sim = cluster(masters=masters, seed=sent)
    old, new, left = primary(sim), spare(sim), [sent]

    def crash(process: Any, packet: Any) -> None:
        if type(packet) in (WriteTable, TableInForce):
            left[0] -= 1
            if not left[0]:
                sim.world.scheduler.after(0, sim.kill, process.name)
                sim.world.scheduler.after(3, sim.restart, process.name)
    sim.world.on_send = crash
    change(sim, new, old)
    sim.run_for(10)
    assert change(sim, new, old).startswith('the masters are')
    assert sorted(shown(sim).values()) == sorted({*ALL[:masters], new} - {old})
    commits(sim)
    assert not sim.judge()


def test_a_forced_start_keeps_the_list() -> None:
    sim = cluster(masters=1)
    for name in spare(sim), spare(sim):
        change(sim, add=name)
    sim.kill('M1', 'M2', 'S2')
    sim.run_for(10)
    assert ask(sim, ForceStart()).result is not None
    assert sorted(shown(sim)) == list(ALL)
    for name in 'M1', 'M2':
        change(sim, drop=name)
    restart_daemons(sim, 'M3')
    commits(sim)


def test_all_addresses_change_at_once() -> None:
    sim = cluster()
    change(sim, drop='M3')
    sim.kill()
    sim.masters = [at('M4'), at('M5')]
    for old in 'M1', 'M2':
        new = sim.add_master(sim.masters)
        sim.world.machines[new].store = sim.world.machines[old].store
    others = 'M4', 'M5', 'S1', 'S2'
    sim.restart(*others, 'A1', 'C1')
    sim.run_for(10)
    assert not sim.running() and '--reset-masters' in sim.world.node('M4').reason
    sim.kill(*others)
    sim.resetting = set(others)
    sim.restart(*others)
    assert at('M1') not in [link.known_as for link in sim.world.node('S1').masters.links]
    commits(sim)
    sim.run_for(2)
    sim.resetting = set()
    restart_daemons(sim, 'M4', 'M5')
    commits(sim)
    description = ask(sim, DescribeCluster()).result
    assert description.table.masters == ('M1', 'M2') and not description.table.listed
    assert not any(it['condition'] for it in summary.nodes(description))


@pytest.mark.parametrize('masters', [1, 3])
def test_a_storage_that_was_down_during_a_reset_joins_later(masters: int) -> None:
    sim = cluster(masters=masters, storages=3)
    name = spare(sim)
    change(sim, add=name)
    change(sim, drop=name)
    sim.run_for(1)
    others = *ALL[:masters], 'S1', 'S2'
    for resetting in others, ():
        sim.kill(*others, 'S3')
        sim.resetting = set(resetting)
        sim.restart(*others)
        commits(sim)
        sim.run_for(2)
    sim.restart('S3')
    sim.run_for(5)
    assert len(sim.world.node('S3').masters.joined()) == masters
    assert 'S3' in sim.primary().tables.in_force.readers()


def test_a_run_switches_off_no_master_that_is_being_added() -> None:
    sim = cluster(masters=3)
    name = spare(sim)
    changes = MasterChanges(sim, Random(1))

    def end_after_its_answer(process: Any, packet: Any) -> None:
        if process.name == name and type(packet) is DescribeMaster.Answer:
            sim.world.on_send = None
            sim.world.scheduler.after(0, changes.end)
    sim.world.on_send = end_after_its_answer
    assert 'is added' in ask(sim, ChangeMasters(at(name), None, False)).result.message
    sim.run_for(2)
    assert [it for it in sim.master_names if it in sim.world.permanent()] == [*ALL[:3], name]


@pytest.mark.parametrize('seed, faults', [(1, False), (3, True)])
def test_random_changes(seed: int, faults: bool) -> None:
    run: Any = Run(seed, faults=faults, aimed=faults, seconds=20 if faults else 4,
              changes_masters=True)
    assert run().violations == [] and run.sim.world.in_force.listed
