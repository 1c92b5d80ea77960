"""Packs, while clients commit and nodes come and go."""
import pytest

from neo.client.exception import RequestRefused
from neo.protocol.limits import AMOUNTS
from neo.protocol.packets import Truncate
from neo.simulation.simulation import Simulation

from .clusters import Neoctl

FEW = AMOUNTS._replace(fill_rows=3)


@pytest.fixture
def sim():
    """Two copies of all, and a little history."""
    sim = Simulation(storages=2, replicas=1, partitions=4, clients=2, amounts=FEW).start()
    write(sim, range(8), range(5))
    return sim


def write(sim, oids, values):
    for value in values:
        sim.wait(sim.commit('C1', **{'o%d' % oid: value for oid in oids}))


def pack(sim, tid, client='C1'):
    def order():
        return (yield sim.applications[client].client.order_pack(tid))
    return sim.do(client, order())


def tids(sim):
    return sorted(sim.past().transactions)


def judged(sim):
    sim.run_for(5)
    assert sim.judge() == []


def test_a_pack(sim):
    written = tids(sim)
    packing = pack(sim, written[2])
    sim.wait(packing, seconds=5)
    assert packing.result == 2 * 2 * 8          # two revisions of each object, on two storages
    past = sim.past()
    assert {len(tids) for tids in past.revisions.values()} == {3}
    assert sim.applications['C2'].client.table.packed == written[2]
    judged(sim)


def test_what_can_not_be_is_refused(sim):
    written = tids(sim)
    sim.world.slice_rows = 1
    running = pack(sim, written[3])
    future = pack(sim, written[-1] + 1, 'C2')
    sim.wait(future)
    assert type(future.error) is RequestRefused and 'in the future' in str(future.error)
    assert sim.run_for(5, lambda: sim.primary().tables.in_force.last_pack.tid)
    other = pack(sim, written[-1], 'C2')
    sim.wait(other)
    assert type(other.error) is RequestRefused and 'is running' in str(other.error)
    assert not running.done
    sim.wait(running)
    judged(sim)


@pytest.mark.parametrize('names', [['M1'], ['S1'], ['S1', 'S2', 'M1']])
def test_who_dies_in_the_middle_goes_on(sim, names):
    write(sim, range(8), range(20))
    sim.world.slice_rows = 1
    packing = pack(sim, tids(sim)[-3])
    assert sim.run_for(9, lambda: len(sim.past().revisions[3]) < 15)
    sim.kill(*names)
    sim.run_for(1)
    sim.restart()
    sim.wait(packing)
    assert packing.error is None and {len(it) for it in sim.past().revisions.values()} == {3}
    judged(sim)


def test_who_was_away_hears_of_what_is_gone(sim):
    """Of an object that was deleted, and packed, it has an old revision, and nothing follows."""
    sim.kill('S2')
    write(sim, range(3), range(5))
    sim.wait(sim.do('C1', delete(sim, 5)))
    write(sim, range(3), range(5))
    sim.wait(pack(sim, sim.primary().serving.transactions.last_told))
    assert disk(sim, 'S1').current(5) is None and disk(sim, 'S2').current(5)
    sim.restart()
    assert sim.run_for(30, lambda: not sim.primary().tables.in_force.out_of_date)
    assert disk(sim, 'S2').current(5) is None
    judged(sim)


def disk(sim, name):
    return sim.world.machines[name].disk.engine


def delete(sim, oid):
    work = sim.work('C1')
    yield from work.read(oid)
    work.remove(oid)
    yield from work.commit()


def test_an_undo_that_has_begun_ends_before(sim):
    """It may restore what others take for packed already."""
    sim.run_for(1)
    work = sim.work('C2')

    def slow():
        yield from work.begin()
        sim.applications['C2'].client.begin_undo(work.transaction)
        yield 3.0
        yield from work.change(1, 'late')
        yield from work.commit()
    late = sim.do('C2', slow())
    sim.run_for(.1)
    packing = pack(sim, tids(sim)[3])
    sim.run_for(2)
    assert sim.primary().tables.in_force.packed and not packing.done
    assert len(sim.past().revisions[1]) == 5
    sim.wait(late, packing)
    assert late.error is None and len(sim.past().revisions[1]) == 3
    judged(sim)


def test_a_new_primary_without_clients_begins_an_ordered_pack(sim):
    written = tids(sim)
    sim.freeze('C2')                    # the pack waits for this client
    pack(sim, written[2])
    assert sim.run_for(1, lambda: sim.primary().tables.in_force.packed)
    assert not sim.primary().tables.in_force.last_pack.tid
    sim.kill('M1', 'C1', 'C2')
    sim.restart('M1')
    sim.run_for(5)
    assert {len(it) for it in sim.past().revisions.values()} == {3}
    Neoctl(sim).ask(Truncate(written[3]))
    assert tids(sim)[-1] == written[3]


def test_it_can_not_be_brought_back_to_what_is_gone(sim):
    written, neoctl = tids(sim), Neoctl(sim)
    sim.wait(pack(sim, written[2]))
    assert 'no longer exists' in neoctl.refused(Truncate(written[1]))
    write(sim, range(8), range(5))
    sim.world.slice_rows = 1
    later = pack(sim, written[4])
    assert sim.run_for(9, lambda: sim.primary().tables.in_force.last_pack.tid == written[4])
    assert 'a pack is running' in neoctl.refused(Truncate(written[4]))
    sim.wait(later)
    neoctl.ask(Truncate(written[4]))
    assert tids(sim)[-1] == written[4]
    judged(sim)


def test_copies_are_compared_while_they_are_packed(sim):
    """They differ for a while, and that is as it should be."""
    neoctl = Neoctl(sim)
    write(sim, range(8), range(20))
    sim.world.slice_rows = 1
    packing = pack(sim, tids(sim)[-3])
    assert sim.run_for(9, lambda: len(sim.past().revisions[3]) < 20)
    while not packing.done:
        neoctl.check()
        assert neoctl.conditions() == {}
    neoctl.check()
    assert neoctl.conditions() == {}
    judged(sim)


@pytest.mark.parametrize('seed', range(5))
def test_who_is_filled_meanwhile_gets_what_is_left(seed):
    """From who is packing: old revisions are copied, and what has followed them is gone by then."""
    sim = Simulation(seed, storages=2, replicas=1, partitions=2, amounts=FEW).start()
    write(sim, range(8), range(3))
    sim.kill('S2')
    sim.wait(*[sim.do('C1', delete(sim, oid)) for oid in range(1, 8)])
    write(sim, [0], range(20))
    sim.world.slice_rows = 1
    sim.restart()
    assert sim.run_for(9, lambda: sim.primary().serving.replication.storages())
    sim.run_for(.01 * seed)
    packing = pack(sim, sim.primary().serving.transactions.last_told)
    sim.wait(packing)
    assert sim.run_for(30, lambda: not sim.primary().tables.in_force.out_of_date)
    assert disk(sim, 'S2').measure()[0] == disk(sim, 'S1').measure()[0] == 1
    judged(sim)
