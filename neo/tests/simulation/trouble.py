"""Records that break at random, and what has to be left of them."""
import random
from typing import Any

from neo.cluster.placement import Placement
from neo.protocol.packets import AddStorages, Check, DescribeCluster, Retire, Tweak
from neo.protocol.types import MAX_ID, MAX_TID, CheckedRow
from neo.simulation.simulation import Simulation

from .clusters import FEW, Neoctl, broken, content, plant


class Trouble:
    """Disks lose and break records while rows move, storages are to leave or to stay after all,
    nodes die and links are cut.  There is always a copy that has what is broken elsewhere, and one
    that is not only just being made; and a readable one that has what is lost there without a
    trace, which the operator names."""

    def __init__(self, seed: int) -> None:
        self.rnd = random.Random(seed)
        self.partitions = self.rnd.choice([1, 2, 3])
        self.sim = Simulation(seed, storages=4, replicas=self.rnd.choice([1, 1, 2]), autostart=3,
                              partitions=self.partitions, amounts=FEW).start()
        self.sim.neoctl = Neoctl(self.sim)
        for value in range(12):
            self.sim.wait(self.sim.commit('C1', **{'o%d' % oid: value for oid in range(6)}))
        self.sim.run_for(2)
        self.records = set().union(*[content(self.sim, name) for name in self.sim.storage_names])
        # Ids are given as storages come; table and operator know no others.
        self.machines = {self.sim.world.node(name).id: name for name in self.sim.storage_names}
        self.order(AddStorages(()))
        self.lost: Any = None           # a record without a trace, and who has it

    def order(self, request: Any) -> None:
        """Whether it is refused or not."""
        self.sim.neoctl.refused(request)

    def table(self) -> Any:
        return self.sim.primary().tables.in_force

    def has(self, id: str, record: Any) -> Any:
        disk = self.sim.world.machines[self.machines[id]].disk
        return record in content_of(disk) and (record.tid, record.oid) not in disk.engine.broken

    def victim(self, readable: bool = True) -> Any:
        """`(record, its row, a storage that is to be harmed, one that has it)`, or None.  Must that
        be readable now?"""
        record = self.rnd.choice(sorted(self.records))
        row = record.oid % self.partitions
        there = [id for id in self.table().readable[row]
                 if self.sim.world.node(self.machines[id]) and self.has(id, record)]
        past = self.sim.primary().tables.past
        others = there if readable else [
            id for id in self.table().rows[row]
            if self.has(id, record) and not past.is_new(row, id)]
        if len(others) < 2 or not there:
            return None
        harmed = self.rnd.choice(there)
        return record, row, harmed, self.rnd.choice([id for id in others if id != harmed])

    def damage(self) -> None:
        found = self.victim(readable=False)
        if found:
            record, _, harmed, _ = found
            broken(self.sim, self.machines[harmed], record.tid, record.oid)

    def lose(self) -> None:
        """It is lost without a trace, and the operator knows that another copy is right."""
        if self.is_repaired() and not self.sim.neoctl.refused(DescribeCluster()):
            found = self.victim()
            if found and not self.sim.primary().serving.checking.progress:
                record, row, harmed, whole = found
                plant(self.sim, self.machines[harmed], record.oid, record.tid,
                      partitions=self.partitions)
                self.lost = record, row, whole
                self.check()

    def check(self) -> None:
        record, row, whole = self.lost
        self.order(Check((CheckedRow(row, whole),), 0, MAX_TID))

    def is_repaired(self) -> bool:
        if self.lost is not None:
            record, row, whole = self.lost
            newest = self.sim.primary().tables.newest
            if not newest.disputes and all(self.has(id, record) for id in newest.rows[row]):
                self.lost = None
            else:
                self.check()
        return self.lost is None

    def move(self) -> None:
        self.order(Tweak(tuple(self.rnd.sample(self.sim.storage_names, self.rnd.choice([0, 1]))),
                         False))

    def retire(self) -> None:
        """Somebody is to leave, or to have no rows; or all stay."""
        leaving = self.sim.primary().tables.newest.leaving
        self.order(Retire(leaving or (self.rnd.choice(sorted(self.machines)),), bool(leaving),
                          self.rnd.random() < .5))

    def kill(self) -> None:
        """The primary, or a storage, or both."""
        id = self.rnd.choice(sorted(self.machines))
        names = self.rnd.choice([['M1'], [self.machines[id]], ['M1', self.machines[id]]])
        if self.table().operational(self.machines.keys() - {id}):
            self.sim.kill(*names)
            self.sim.run_for(self.rnd.random())
            self.sim.restart(*names)

    def cut(self) -> None:
        a, b = self.rnd.sample(self.sim.storage_names, 2)
        self.sim.world.network.cut(a, b)
        self.sim.world.network.cut(b, a)

    def go_on(self) -> None:
        for _ in range(15):
            self.rnd.choice([self.damage, self.lose, self.move, self.retire, self.kill, self.cut,
                             self.sim.world.network.mend_all])()
            self.sim.run_for(self.rnd.choice([0, .1, 3]))
            assert self.sim.run_for(30, self.sim.running)


def content_of(disk: Any) -> Any:
    with disk.unobserved() as engine:
        broken, engine.broken = engine.broken, set()
        found = engine.records(0, None, MAX_ID, Placement(1), (0,), 1000, 1 << 30)[0]
        engine.broken = broken
    return found
