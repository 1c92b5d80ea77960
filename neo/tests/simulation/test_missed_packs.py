"""A storage that has missed packs replicates only what it missed, and ends up like the others."""
import pytest

from neo.protocol.limits import AMOUNTS
from neo.protocol.packets import SetReplicas, Truncate
from neo.protocol.types import MAX_ID
from neo.simulation.simulation import Simulation

from .clusters import Neoctl, content, plant
from .test_packing import delete, disk, judged, pack, write

OBJECTS = 40


def cluster(storages=2, replicas=1, fill_rows=8):
    sim = Simulation(storages=storages, replicas=replicas, partitions=4, clients=1,
                     amounts=AMOUNTS._replace(fill_rows=fill_rows)).start()
    write(sim, range(OBJECTS), range(2))
    sim.run_for(2)
    return sim


def delete_and_pack(sim, *oids):
    for oid in oids:
        sim.wait(sim.do('C1', delete(sim, oid)))
    write(sim, [0], [len(sim.history.attempts)])
    packing = pack(sim, sim.primary().serving.transactions.last_told)
    sim.wait(packing)
    assert packing.error is None


def is_complete(sim):
    return not sim.primary().tables.in_force.out_of_date


def catch_up(sim, name='S2'):
    """Start a storage, and return the first tid that it has to replicate, at the lowest."""
    sim.restart(name)
    starts = {MAX_ID}

    def watch():
        starts.update(getattr(job, 'start', MAX_ID) for job in sim.world.node(name).filling.jobs)
        return is_complete(sim)
    assert sim.run_for(60, watch)
    return min(starts)


def until_purge(sim):
    """Start S2, and run until it has replicated everything, and has not been purged."""
    sim.restart('S2')
    cells = sim.world.node('S2').cells
    assert sim.run_for(30, lambda: cells.copied.keys() == cells.behind.keys() == {0, 1, 2, 3})
    return sim.world.node('S2')


@pytest.mark.parametrize('fill_rows', [1, 8])       # with 1, the tombstones become wide ranges
def test_only_what_was_missed_is_replicated(fill_rows):
    sim = cluster(fill_rows=fill_rows)
    last = disk(sim, 'S2').last_tid()
    sim.kill('S2')
    for oids in (5, 6, 30), (9,), (17, 39):
        delete_and_pack(sim, *oids)
    write(sim, [6], ['created again'])
    assert catch_up(sim) == last + 1
    assert content(sim, 'S2') == content(sim, 'S1') and len(content(sim, 'S2')) == OBJECTS - 5
    judged(sim)


def test_the_oracles_find_a_copy_that_was_not_purged():
    """The planted bug: this storage ignores its tombstones."""
    sim = cluster()
    sim.kill('S2')
    delete_and_pack(sim, 5)
    until_purge(sim).tombstones.ranges = lambda since: []
    assert sim.run_for(60, lambda: is_complete(sim))
    sim.run_for(5)
    assert disk(sim, 'S2').current(5) and sim.judge()


def test_a_record_that_the_source_has_lost_or_has_corrupt_is_kept():
    sim = cluster()
    tid = disk(sim, 'S2').last_tid()
    sim.kill('S2')
    delete_and_pack(sim, 5)
    plant(sim, 'S1', 7, tid)
    disk(sim, 'S1').broken.add((tid, 6))
    catch_up(sim)
    assert [disk(sim, 'S2').current(oid) for oid in (5, 6, 7)] == [None, tid, tid]
    assert disk(sim, 'S2').load(6, MAX_ID)[4]


def test_a_source_that_missed_the_pack_too_has_inherited_the_tombstones():
    sim = cluster(storages=3, replicas=2)
    Neoctl(sim).ask(SetReplicas(1))     # the three copies stay, without a floor
    sim.kill('S3')
    sim.run_for(2)
    sim.kill('S2')
    delete_and_pack(sim, 5)
    sim.restart('S2')
    assert sim.run_for(60, lambda: 'S2' not in sim.primary().tables.in_force.out_of_date)
    sim.kill('S1')
    sim.restart('S3')
    assert sim.run_for(60, lambda: 'S3' not in sim.primary().tables.in_force.out_of_date)
    assert content(sim, 'S3') == content(sim, 'S2') and disk(sim, 'S3').current(5) is None


@pytest.mark.parametrize('meanwhile', ['nothing', 'pack', 'truncation'])
def test_an_interrupted_catch_up_is_not_taken_for_a_copy(meanwhile):
    sim = cluster()
    sim.kill('S2')
    delete_and_pack(sim, 5)
    node = until_purge(sim)
    node.engine.commit()
    assert {it.tid for it in node.cells.copies().filled} == {0}     # for a forced start
    assert node.engine.get('cells') == ((0, (0, 1, 2, 3)),)
    sim.kill('S2')
    if meanwhile == 'pack':
        delete_and_pack(sim, 8)
    elif meanwhile == 'truncation':
        tid = disk(sim, 'S1').last_tid()
        write(sim, [1], ['removed'])
        Neoctl(sim).ask(Truncate(tid))
    sim.run_for(5)
    assert (catch_up(sim) == 1) == (meanwhile == 'truncation')
    assert content(sim, 'S2') == content(sim, 'S1') and disk(sim, 'S2').current(5) is None


def test_it_finishes_while_packs_follow_each_other():
    sim = cluster()
    sim.kill('S2')
    delete_and_pack(sim, 5)
    sim.restart('S2')
    for oid in range(10, 20):
        delete_and_pack(sim, oid)
    assert is_complete(sim)
    judged(sim)
