"""Checks of a run that must accept an intended behavior, and still find the bug next to it."""
import ast
from contextlib import closing, suppress
from pathlib import Path

import pytest

from neo.client.exception import NoObject, PrimaryLost
from neo.cluster.nodes.node import handles
from neo.master.node import Master
from neo.master.serving.history.pruning import Pruning
from neo.protocol.limits import AMOUNTS
from neo.protocol.packets import Finish
from neo.protocol.types import NodeKind
from neo.simulation.application import load
from neo.simulation.calm import ENOUGH, Calm
from neo.simulation.history import Attempt
from neo.simulation.run import END, HEAL, SETTLE, Failed, Run
from neo.simulation.simulation import Simulation
from neo.simulation.witness import EXPECTED, SEPARATED
from neo.simulation.world import World

from .plants import with_handler

WAY = .001                      # seconds that a message takes
NEO = Path(__file__).parents[2]
# Reasons for closing a peer that no run may cause: a broken rule, a lost commit, a leak.
ALARMING = ('it refuses', 'it failed', 'was not requested', 'it knows of transaction', 'too many',
            'the connection limit', 'is revoked', 'it has granted only')


# -- a client is closed because it cannot reach a storage ----------------------------------------
def reasons_for_closing():
    """Yield the literal strings in the reasons that nodes pass to `drop(peer, reason)`."""
    for package in 'admin', 'cluster', 'master', 'storage':
        for path in (NEO / package).rglob('*.py'):
            source = path.read_text()
            if '.drop(' not in source:
                continue
            for call in ast.walk(ast.parse(source)):
                if isinstance(call, ast.Call) and getattr(call.func, 'attr', '') == 'drop':
                    yield from strings_in(call.args[1:])


def strings_in(expressions):
    return [node.value for expression in expressions for node in ast.walk(expression)
            if isinstance(node, ast.Constant) and isinstance(node.value, str)]


@pytest.mark.essential
def test_each_reason_for_closing_is_either_expected_or_alarming():
    reasons = list(reasons_for_closing())
    known = [*EXPECTED, SEPARATED, *ALARMING]
    assert not [reason for reason in reasons if not any(part in reason for part in known)]
    assert not [part for part in known if not any(part in reason for reason in reasons)]


@pytest.mark.essential
def test_a_client_that_is_cut_off_from_its_locks_may_be_closed():
    lines = []
    sim = Simulation(clients=2, show=lines.append).start()

    def cut_after_vote():
        work = sim.work('C1')
        yield from work.change(0, 'first')
        yield from work.vote()
        sim.world.network.cut('C1', 'S1')
        sim.world.network.cut('S1', 'C1')
        sim.world.disturb('C1')
        yield work.client.load_before(1, work.before)
    sim.do('C1', cut_after_vote())
    sim.run_for(1)
    sim.wait(sim.commit('C2', o0='second'))
    assert any('M1/1 refuses: ' + SEPARATED % 'S1' in line for line in lines)
    assert not sim.world.violations


@handles(Finish, sender=NodeKind.CLIENT)
def close_without_a_report(master, peer, packet, request_id):
    master.drop(peer, SEPARATED % 'S1')


@pytest.mark.essential
def test_closing_a_client_without_a_report_is_found():
    sim = Simulation(nodes={'master': with_handler(Master, close_without_a_report)}).start()
    sim.commit('C1', o0=0)
    sim.run_for(1)
    assert 'cannot reach each other' in sim.world.violations[0]


# -- a pause after a vote lasts into the calm period ---------------------------------------------
def complaints_after_a_pause(delay):
    """Time transactions that wait for a pause of 3 s, and end `delay` seconds after it."""
    world = World(0)
    calm = Calm(world)
    calm.begin()
    world.run_for(3)
    calm.excuse_waits()
    world.run_for(delay)
    for _ in range(ENOUGH):
        calm.ended(began=0, paused=0, committed=True)
    return list(calm.complaints(WAY))


@pytest.mark.essential
def test_waiting_for_a_pause_is_not_slow():
    assert not complaints_after_a_pause(delay=10 * WAY)


@pytest.mark.essential
def test_waiting_beyond_a_pause_is_found():
    complaint, = complaints_after_a_pause(delay=.5)
    assert 'took 0.5000 s on average' in complaint


@pytest.mark.release
def test_a_seed_in_which_a_pause_blocks_three_transactions():
    assert not Run(52170)().violations


@pytest.mark.release
def test_a_seed_in_which_commits_wait_at_the_floor_and_for_a_reservation():
    assert not Run(125)().violations


# -- the answer to a prefetch is held up, which is a fault ---------------------------------------
@pytest.mark.parametrize('is_calm', [True, False])
def test_prefetches_are_held_up_only_before_the_calm_period(is_calm):
    sim = Simulation().use_readers(['S1']).start()
    sim.wait(sim.commit('C1', o0=0))
    application = sim.applications['C1']
    client = application.client
    calm = application.readers.calm = Calm(sim.world)
    if is_calm:
        calm.begin()
    times = []

    def prefetch_and_load():
        for _ in range(100):
            began = sim.world.now
            client.cache.clear()
            client.prefetch([0], client.last_tid + 1)
            yield from load(application, 0, client.last_tid + 1)
            times.append(sim.world.now - began)
    sim.wait(sim.do('C1', prefetch_and_load()), seconds=60)
    assert sim.world.counts['prefetches from readers']
    assert (max(times) < .5) == is_calm


# -- a client reads a record that a disk has lost without a trace --------------------------------
@pytest.mark.essential
@pytest.mark.parametrize('is_fault', [True, False])
def test_only_a_record_that_a_fault_has_removed_may_be_missed(is_fault):
    sim = Simulation().start()
    commit = sim.commit('C1', o0=0, o1=0)
    sim.wait(commit)
    sim.run_for(1)
    application, disk = sim.applications['C1'], sim.world.machines['S1'].disk
    sim.history.lost.add((1 if is_fault else 0, commit.tid))
    record = disk.lose_record(commit.tid, 1)
    application.client.cache.clear()

    def miss():
        with pytest.raises(NoObject):
            yield from load(application, 1, commit.tid + 1)
    sim.wait(sim.do('C1', miss()))
    disk.put_record(record)
    complaints = sim.judge()
    assert len(complaints) == (not is_fault)
    assert all('has read no object 1' in complaint for complaint in complaints)


# -- an import meets a handover ------------------------------------------------------------------
def test_a_seed_in_which_an_import_meets_a_handover():
    assert not Run(80978)().violations


@pytest.mark.parametrize('is_import', [True, False])
def test_a_loss_of_the_primary_is_found(is_import):
    calm = Calm(World(0))
    calm.begin()
    attempt = Attempt(1, 'C1', 'any')
    if is_import:
        attempt.imposed = [(1, {})]
    calm.failed(attempt, 0, PrimaryLost('the primary was lost', 0))
    assert 'while nothing is wrong' in calm.world.violations[0]


# -- a client loses every race for the same objects ----------------------------------------------
class Stalled(Run):
    """A run without faults, in which C1 makes no commit until it is thawed."""

    def __init__(self, has_conflict):
        super().__init__(80389, faults=False)
        self._boot()
        self.workers.think = .5         # more commits of the others would only cost time
        self.sim.freeze('C1')
        if has_conflict:
            conflict = Attempt(0, self.sim.applications['C1'].label, 'any'), 0, 0, 1
            self.sim.world.scheduler.after(1, self.sim.history.conflicts.append, conflict)

    def seconds_of_healing(self):
        began = self.sim.world.now
        with closing(self.sim), suppress(Failed):
            self._heal()
        return self.sim.world.now - began


@pytest.mark.release
def test_a_client_that_meets_only_conflicts_gets_more_time():
    run = Stalled(has_conflict=True)
    run.sim.world.scheduler.after(HEAL + 1, run.sim.thaw, 'C1')
    assert run.seconds_of_healing() > HEAL
    assert not run.sim.world.violations


@pytest.mark.release
@pytest.mark.parametrize('has_conflict, periods', [(False, 1), (True, 2)])
def test_a_client_that_never_commits_again_is_found(has_conflict, periods):
    run = Stalled(has_conflict)
    assert run.seconds_of_healing() == pytest.approx(periods * HEAL)
    assert 'a commit of everybody' in run.sim.world.violations[0]


# -- pruning takes longer than anything else may -------------------------------------------------
class Ending(Run):
    """The end of a run, for a cluster that a test has prepared."""

    def __init__(self, sim):
        self.sim = sim

    def violations(self):
        with suppress(Failed):
            self._settle()
        return self.sim.world.violations

    def waiting_threads(self):
        with suppress(Failed):
            self._await_threads()
        return self.sim.world.violations


def prune_slowly(is_awaited=False):
    """Return a cluster that prunes one transaction in each step, and has just begun."""
    sim = Simulation(amounts=AMOUNTS._replace(fill_rows=1))
    sim.policies = sim.policies._replace(prunes=True)
    sim.start()
    for value in range(30):
        sim.wait(sim.commit('C1', o0=value))
    serving = sim.primary().serving
    client = sim.applications['C1'].client

    def pack():
        yield client.order_pack(serving.transactions.last_told)
    sim.do('C1', pack())
    assert sim.run_for(5, lambda: sim.world.counts['PrunedUpTo'])
    if not is_awaited:
        sim.kill('C1')                  # its request would be left until the pruning ends
        sim.restart('C1')
    sim.world.network.mean_delay = .1 if is_awaited else .05
    return sim


def test_pruning_may_go_on_while_it_advances():
    sim = prune_slowly()
    began = sim.world.now
    assert not Ending(sim).violations()
    assert sim.world.now - began > SETTLE


class StuckPruning(Pruning):

    def _confirm(self, end):
        self.give_up()
        self._covered = None


class EndlessPruning(Pruning):

    def _propose(self, start):
        super()._propose(min(start, self._stop - 1))


@pytest.mark.parametrize('bug', [StuckPruning, EndlessPruning])
def test_pruning_that_does_not_advance_is_found(bug):
    sim = prune_slowly()
    began = sim.world.now
    sim.primary().serving.pruning.__class__ = bug
    violation, = Ending(sim).violations()
    assert "M1 has 'a pack'" in violation
    assert sim.world.now - began < 5 * SETTLE


def test_a_thread_may_wait_for_its_pack_while_the_pruning_advances():
    sim = prune_slowly(is_awaited=True)
    began = sim.world.now
    assert not Ending(sim).waiting_threads()
    assert sim.world.now - began > END


@pytest.mark.parametrize('bug', [StuckPruning, EndlessPruning])
def test_a_thread_that_waits_for_pruning_that_does_not_advance_is_found(bug):
    sim = prune_slowly(is_awaited=True)
    began = sim.world.now
    sim.primary().serving.pruning.__class__ = bug
    violation, = Ending(sim).waiting_threads()
    assert 'threads end' in violation and 'PackRequest' in violation
    assert sim.world.now - began < 5 * END


def test_pruning_gives_no_more_time_to_other_threads():
    sim = prune_slowly(is_awaited=True)
    sim.do('C1', (pause for pause in [END + 1.0]))
    violation, = Ending(sim).waiting_threads()
    assert 'not within %d s: threads end' % END in violation


def test_pruning_gives_no_more_time_to_other_leftovers():
    sim = prune_slowly()

    def never_finish():
        yield sim.applications['C1'].client.when_ready()
        work = sim.work('C1')
        yield from work.change(1, 0)
        yield from work.vote()
    sim.wait(sim.do('C1', never_finish()))
    violation, = Ending(sim).violations()
    assert 'not within %d s' % SETTLE in violation and "M1 has 'a pack'" in violation
