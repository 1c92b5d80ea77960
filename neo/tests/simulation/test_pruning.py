"""Packs remove the metadata of emptied transactions, and cost what has changed."""
from random import Random
from typing import Any

import pytest

from neo.protocol.packets import Prune, SetPackMetadata, Truncate
from neo.simulation.past import Past
from neo.simulation.pruning import put_back
from neo.simulation.rebuilds import Swaps
from neo.simulation.simulation import Simulation
from neo.storage.pack_bases import SCAN, WRITTEN
from neo.storage.pruning_candidates import MOST, Candidates

from .clusters import FEW, Neoctl, broken, disk, plant
from .test_forcing import Order
from .test_packing import judged, pack, write

PARTITIONS = 4


def start(prunes=True):
    """Objects 0 to 7 each have a transaction of their own, and then 0 changes six times."""
    sim: Any = Simulation(storages=3, replicas=1, partitions=PARTITIONS, clients=2, amounts=FEW)
    sim.policies = sim.policies._replace(prunes=prunes)
    sim.start()
    for oid in range(8):
        write(sim, [oid], [0])
    write(sim, [0], range(6))
    sim.tids = left(sim)
    return sim


@pytest.fixture
def sim():
    return start()


def left(sim):
    past = sim.past()
    return sorted(past.transactions.keys() - past.pruned)


def last(sim):
    return sim.primary().serving.transactions.last_told


def packed(sim, tid=None):
    order = pack(sim, tid or last(sim))
    sim.wait(order)
    assert order.error is None


def caught_up(sim):
    assert sim.run_for(60, lambda: sim.running() and not sim.primary().tables.in_force.out_of_date
                       and sim.primary().serving.pruning.is_over())


def holders(sim, oid):
    ids = sim.primary().tables.in_force.readable[oid % PARTITIONS]
    return [name for name in sim.storage_names if sim.world.node(name).id in ids]


def test_the_oracles_remember_what_was_pruned_on_a_replaced_disk(sim):
    packed(sim)
    pruned = sim.past().pruned
    swaps = Swaps(sim, Random(1))
    sim.kill(*sim.storage_names)
    for name in sim.storage_names:
        swaps.swap(name)
    past = Past()
    put_back(past, [disk(sim, name) for name in sim.storage_names])
    assert pruned and past.pruned == pruned


def test_emptied_transactions_are_gone_when_the_pack_returns(sim):
    packed(sim)
    assert left(sim) == [*sim.tids[1:8], sim.tids[-1]]
    write(sim, [3, 0], [1])
    packed(sim)
    assert left(sim) == [*sim.tids[1:3], *sim.tids[4:8], last(sim)]
    assert {sim.world.node(name).packing._bases.stage for name in sim.storage_names} == {WRITTEN}
    judged(sim)


def test_the_last_transaction_up_to_the_pack_stays_for_a_truncation(sim):
    work = sim.work('C1')

    def commit_nothing():
        yield from work.begin()
        yield from work.commit()
    sim.wait(sim.do('C1', commit_nothing()))
    empty = last(sim)
    write(sim, [1], [1])
    packed(sim, empty)
    assert empty > sim.tids[-1] and empty in left(sim)
    Neoctl(sim).ask(Truncate(empty))
    caught_up(sim)
    assert last(sim) == empty
    write(sim, [2], [1])
    packed(sim)
    assert empty not in left(sim)
    assert {sim.world.node(name).packing._bases.stage for name in sim.storage_names} == {SCAN}


def test_the_setting_takes_effect_with_a_pack_to_the_same_tid():
    sim = start(prunes=False)
    packed(sim)
    Neoctl(sim).ask(SetPackMetadata(True))
    sim.run_for(2)
    assert left(sim) == sim.tids
    packed(sim)
    assert len(left(sim)) == 8
    judged(sim)


def test_a_later_round_does_not_read_the_older_transactions(sim):
    def calls():
        write(sim, [0], [1, 2])
        sim.run_for(2)
        before = disk(sim, 'S1').engine.calls
        packed(sim)
        return disk(sim, 'S1').engine.calls - before
    packed(sim)
    few = calls()
    for oid in range(8, 100):
        write(sim, [oid], [0])
    packed(sim)
    assert calls() < few + 15           # a sweep takes 30 steps


@pytest.mark.parametrize('names', [['M1'], ['S1'], ['S2'], ['S1', 'S2', 'S3', 'M1']])
@pytest.mark.parametrize('pruned', [False, True])
def test_no_candidate_is_forgotten_in_a_crash(sim, names, pruned):
    packed(sim)
    write(sim, range(1, 8), [1])
    before, order = left(sim), pack(sim, last(sim))
    assert sim.run_for(5, lambda: left(sim) != before if pruned else any(
        peer.requests and peer.requests[max(peer.requests)][0] == Prune.Answer.code
        for peer in sim.primary().peers.values()))
    sim.kill(*names)
    sim.run_for(3)
    sim.restart()
    sim.wait(order)
    caught_up(sim)
    assert left(sim) == before[-2:]
    judged(sim)


@pytest.mark.parametrize('name', ['S1', 'S2', 'S3'])
def test_a_storage_that_was_away_prunes_too(sim, name):
    packed(sim)
    write(sim, range(1, 8), [1])
    write(sim, range(4), [2])
    sim.run_for(2)
    sim.kill(name)
    packed(sim, sorted(sim.heard_by('C2'))[-2])
    sim.restart()
    caught_up(sim)
    assert len(left(sim)) == 3
    judged(sim)


def test_one_copy_that_has_lost_a_record_is_no_witness(sim):
    sim.run_for(2)
    plant(sim, holders(sim, 5)[0], 5, sim.tids[5])
    packed(sim)
    assert sim.tids[5] in left(sim)


def test_a_corrupt_record_keeps_its_transaction_until_it_is_removed(sim):
    broken(sim, holders(sim, 0)[0], sim.tids[9], 0)
    packed(sim)
    sim.run_for(60)
    assert len(left(sim)) == 8
    judged(sim)


def test_corrupt_metadata_needs_no_repair_once_it_is_pruned(sim):
    tid = sim.tids[9]
    for name in holders(sim, tid):
        broken(sim, name, tid, None)
        sim.world.node(name).damage.found((tid, None))
    packed(sim)
    sim.run_for(2)
    assert not any(sim.world.node(name).damage.places for name in sim.storage_names)
    assert len(left(sim)) == 8


def test_too_many_candidates_become_a_range():
    candidates = Candidates(10 * MOST)
    candidates.add([7, 5, 9, 11 * MOST])
    assert (candidates.first, candidates.single(6, 20 * MOST, 9)) == (5, [7, 9])
    candidates.forget_below(8)
    assert (candidates.first, candidates.sweep) == (9, 10 * MOST)
    candidates.add(range(10, MOST + 10))
    assert (candidates.sweep, candidates.single(0, MOST, 9)) == (9, [])


def test_copies_are_pruned_alike_after_a_forced_start(sim):
    """The lost storage may have been the only one to know of a candidate."""
    packed(sim)
    write(sim, range(1, 8), [1])
    before = left(sim)
    pack(sim, last(sim))
    assert sim.run_for(5, lambda: left(sim) != before)
    sim.kill('S1', 'S2', 'S3', 'M1')
    sim.restart('S1', 'S2', 'M1')
    sim.run_for(1)
    Order(sim)
    assert sim.run_for(30, lambda: sim.running() and sim.primary().serving.pruning.is_over())
    assert sorted({tid for name in ('S1', 'S2') for tid in disk(sim, name).engine.metadata_tids(
        0, last(sim) + 1, 100)}) == before[-2:]


@pytest.mark.parametrize('older', [False, True])
def test_a_restart_keeps_the_base_unless_an_older_release_has_served(older):
    sim = start(prunes=False)
    packed(sim)
    write(sim, [1], [1])
    sim.run_for(2)
    sim.kill()
    if older:                           # it commits a table, and leaves `marked` behind
        engine = disk(sim, 'S1').opened()
        engine.put('marked', (0, 0))
        engine.commit()
    sim.restart()
    caught_up(sim)
    packed(sim)
    assert sim.world.node('S1').packing._bases.stage == (SCAN if older else WRITTEN)
    judged(sim)
