"""At random: what is committed is in all copies, whatever else happens to them; and what is left of
it after a start that was forced is whole."""
import random
from typing import Any

import pytest

from neo.protocol.packets import ForceStart, Retire, SetReplicas
from neo.protocol.types import MAX_TID
from neo.simulation.simulation import Simulation
from neo.storage.engine.interface import BrokenData

from .clusters import FEW, Neoctl
from .test_packing import pack
from .trouble import Trouble


def readable(sim: Any, name: str) -> dict[tuple[int, int], Any]:
    """{(tid, oid): data} of a disk; None where they are broken."""
    engine, found = sim.world.machines[name].disk.engine, {}
    for tid, oid in engine._order:
        try:
            found[tid, oid] = None if (tid, oid) in engine.broken else engine._whole(oid, tid)[2]
        except BrokenData:
            found[tid, oid] = None
    return found


# -- with broken disks ---------------------------------------------------------------------------
class MoreTrouble(Trouble):
    """… while clients commit and pack, disks fill and the primary is started again."""

    def __init__(self, seed: int) -> None:
        super().__init__(seed)
        self.value = 100

    def write(self) -> None:
        self.value += 1
        oids = self.rnd.sample(range(6), self.rnd.choice([1, 3]))
        done = self.sim.commit('C1', **{'o%d' % oid: self.value for oid in oids})
        self.sim.run_for(self.rnd.choice([.05, 3]), lambda: done.done)

    def pack(self) -> None:
        pack(self.sim, self.rnd.choice(sorted({it.tid for it in self.records})[:8]))
        self.sim.run_for(self.rnd.choice([.1, 5]))

    def fill_disk(self) -> None:
        disk = self.sim.world.machines[self.rnd.choice(self.sim.storage_names)].disk
        disk.full = not disk.full

    def break_metadata(self) -> None:
        tid = self.rnd.choice(sorted({it.tid for it in self.records}))
        there = self.table().readable[tid % self.partitions]
        if len(there) > 1:
            self.sim.world.machines[self.rnd.choice(there)].disk.engine.broken.add((tid, None))

    def restart_master(self) -> None:
        self.sim.kill('M1')
        self.sim.run_for(self.rnd.random())
        self.sim.restart('M1')

    def change(self) -> None:
        self.order(self.rnd.choice([SetReplicas(1), SetReplicas(2), Retire(('S2',), True)]))

    def go_on(self) -> None:
        for _ in range(25):
            self.rnd.choice([
                self.damage, self.move, self.kill, self.cut, self.sim.world.network.mend_all,
                self.write, self.write, self.write, self.pack, self.fill_disk,
                self.break_metadata, self.restart_master, self.change])()
            self.sim.run_for(self.rnd.choice([0, .1, 3]))
            if not self.sim.run_for(30, self.sim.running):
                self.sim.world.heal()
                assert self.sim.run_for(60, self.sim.running)


@pytest.mark.parametrize('seed', [0, 1, 5])
def test_copies_do_not_differ(seed: int) -> None:
    trouble = MoreTrouble(seed)
    trouble.go_on()
    sim = trouble.sim
    for name in sim.storage_names:
        sim.world.machines[name].disk.full = False
    sim.world.heal()
    sim.restart()
    assert sim.run_for(60, sim.running)
    tables = sim.primary().tables
    assert sim.run_for(120, lambda: not (
        tables.pending or tables.in_force.out_of_date or tables.in_force.corrupted))
    sim.run_for(10)
    sim.neoctl.compare()
    sim.run_for(60)
    names = {sim.world.node(name).id: name for name in sim.storage_names}
    for row, ids in enumerate(tables.in_force.readable):
        copies = [{at: data for at, data in readable(sim, names[id]).items()
                   if at[1] % trouble.partitions == row} for id in ids]
        assert copies[0] and all(copy == copies[0] for copy in copies)


# -- with storages that are lost -----------------------------------------------------------------
def whole_transactions(sim: Any, partitions: int) -> set[int]:
    """Each has written in all rows: the tids that are there, which all rows and copies agree on."""
    there = {node.id: name for name in sim.storage_names if (node := sim.world.node(name))}
    found = {frozenset([tid for tid, oid in readable(sim, there[id]) if oid % partitions == row
                        and not sim.world.machines[there[id]].disk.engine._hidden.around(tid)])
             for row, ids in enumerate(sim.primary().tables.in_force.readable)
             for id in ids if id in there}
    assert len(found) == 1
    return set(found.pop())


@pytest.mark.parametrize('seed', [0, 1, 2, 3, 4, 10])
def test_a_forced_start_leaves_no_transaction_in_a_part_only(seed: int) -> None:
    rnd = random.Random(seed)
    partitions = rnd.choice([2, 4])
    sim: Any = Simulation(seed, storages=4, partitions=partitions, replicas=rnd.choice([0, 1, 2]),
                          amounts=FEW, stateful=rnd.choice([(), ('M1',)])).start()
    sim.neoctl = Neoctl(sim)
    written = []
    for value in range(15):
        written.append(sim.commit('C1', **{'o%d' % oid: value for oid in range(partitions)}))
        sim.run_for(rnd.choice([.01, 3]), lambda: written[-1].done)
        if rnd.random() < .5:
            sim.kill(rnd.choice(sim.storage_names))
            sim.run_for(rnd.choice([0, .1, 1]))
        elif rnd.random() < .5:
            sim.restart(*sim.storage_names)
    told = {done.tid for done in written if done.done and not done.error}
    sim.kill('M1', *[name for name in sim.storage_names if sim.world.node(name)])
    sim.restart('M1', *rnd.sample(sim.storage_names, rnd.choice([1, 2, 3])))
    sim.run_for(10)
    if not sim.running() and sim.neoctl.refused(ForceStart()):
        sim.restart()                   # there is no copy of some row
    assert sim.run_for(60, sim.running)
    sim.run_for(5)
    there = whole_transactions(sim, partitions)
    # Only the end is missing: of who was left out, or what others had to remove for an older copy.
    assert min(told - there, default=MAX_TID) > max(told & there, default=0)
    sim.wait(sim.commit('C1', **{'o%d' % oid: 99 for oid in range(partitions)}))
    sim.run_for(1)
    assert len(whole_transactions(sim, partitions)) > len(there)


@pytest.mark.parametrize('seed', range(4))
def test_nothing_is_lost_that_any_copy_had(seed: int) -> None:
    trouble = Trouble(seed)
    trouble.go_on()
    sim = trouble.sim
    sim.world.heal()
    sim.restart()
    sim.run_for(5)                      # the admin is there too
    tables = sim.primary().tables
    assert sim.run_for(90, lambda: not (
        sim.primary().serving.checking.progress or tables.pending or tables.in_force.out_of_date
        or tables.in_force.corrupted))
    while not trouble.is_repaired():
        assert sim.world.now < 600, trouble.lost
        sim.run_for(10)
    sim.neoctl.compare()
    sim.run_for(60)
    for row, readable in enumerate(sim.primary().tables.in_force.readable):
        expected = {it for it in trouble.records if it.oid % trouble.partitions == row}
        for id in readable:
            assert not expected - {it for it in trouble.records if trouble.has(id, it)}
