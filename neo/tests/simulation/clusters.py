"""Clusters with an operator, in which something is wrong on a disk."""
from collections.abc import Callable
from typing import Any

from neo.cluster.placement import Placement
from neo.ctl.node import Ctl
from neo.protocol.limits import AMOUNTS
from neo.protocol.packets import Check, DescribeCluster
from neo.protocol.types import MAX_ID, MAX_TID, CheckedRow, StoredRecord
from neo.simulation.simulation import Simulation
from neo.storage.engine.interface import COPIED

ALL = CheckedRow(None, None)
FEW = AMOUNTS._replace(fill_rows=3)
PARTITIONS = 4
SLOWLY = 30                     # bytes per second: there is much to be copied


class Neoctl:
    """One at a time."""

    def __init__(self, sim: Any) -> None:
        self.sim = sim
        self.request: Any = None
        self.ended: Any = None
        sim.add_operator('O1', lambda machine, rnd: Ctl(rnd, sim.admin, self.request), self._left)

    def _left(self, process: Any) -> None:
        self.ended = process.node

    def ask(self, request: Any) -> Any:
        self.request, self.ended = request, None
        self.sim.world.start('O1')
        assert self.sim.run_for(10, lambda: self.ended)
        assert self.ended.failure is None, self.ended.failure
        return self.ended.result

    def refused(self, request: Any) -> str:
        """Why."""
        self.request, self.ended = request, None
        self.sim.world.start('O1')
        assert self.sim.run_for(10, lambda: self.ended)
        return str(self.ended.failure)

    def compare(self, *rows: CheckedRow, first: int = 0, last: int = MAX_TID) -> None:
        """… all, or these, to the end."""
        self.ask(Check(rows or (ALL,), first, last))
        assert self.sim.run_for(90, lambda: not self.sim.primary().serving.checking.progress)

    def check(self, *rows: CheckedRow, **tids: int) -> None:
        """To its end, and that of all repairs."""
        self.compare(*rows, **tids)
        self.repaired()

    def repaired(self) -> None:
        tables = self.sim.primary().tables
        assert self.sim.run_for(60, lambda: letters(self.sim) == {'U'} and not tables.pending)

    def conditions(self) -> dict[str, str]:
        return {info.id: info.condition for info in self.ask(DescribeCluster()).nodes
                if info.condition}


def poll(sim: Any, seconds: float, condition: Callable[[], Any], interval: float = 1) -> bool:
    """Like `sim.run_for`, for a condition that is too expensive to evaluate after each event."""
    deadline = sim.world.now + seconds
    while not condition():
        if sim.world.now >= deadline:
            return False
        sim.run_for(interval)
    return True


def letters(sim: Any) -> set[str]:
    table = sim.primary().tables.in_force
    return {letter for id in table.storages() for letter in table.letters(id)}


def disk(sim: Any, name: str) -> Any:
    return sim.world.machines[name].disk


def content(sim: Any, name: str) -> Any:
    with disk(sim, name).unobserved() as engine:
        return engine.records(0, None, MAX_ID, Placement(1), (0,), 1000, 1 << 30)[0]


def plant(sim: Any, name: str, oid: int, tid: int, *records: StoredRecord,
          partitions: int = PARTITIONS) -> None:
    """Something else at this place of a disk."""
    with disk(sim, name).unobserved() as engine:
        assert engine.promise(COPIED, 1000, len(records))
        engine.replace_records((tid, oid - 1), (tid, oid), Placement(partitions),
                               (oid % partitions,), records)
        engine.commit()


def begin(storages: int, **options: Any) -> Any:
    """A cluster of one row, with a little history, in which S1 lacks a record."""
    sim = Simulation(storages=storages, partitions=1, amounts=FEW, **options).start()
    sim.neoctl = Neoctl(sim)
    sim.tids = []
    return sim


def write(sim: Any) -> None:
    for value in range(12):
        done = sim.commit('C1', **{'o%d' % oid: value for oid in range(4)})
        sim.wait(done)
        sim.tids.append(done.tid)
    sim.run_for(2)
    sim.expected = content(sim, 'S2')


def lose(sim: Any, name: str) -> None:
    plant(sim, name, 2, sim.tids[2], partitions=1)
    assert len(content(sim, name)) == len(sim.expected) - 1


def copying(sim: Any, name: str) -> None:
    """Until it has copied what S1 lacks, from S1."""
    node = sim.world.node(name)
    assert sim.run_for(60, lambda: (node.cells.complete or {}).get(0, 0) >= sim.tids[3])
    assert [job.source.id for job in node.filling.jobs] == ['S1']


def whole(sim: Any, *names: str) -> None:
    """All copies are as they should be, after a while."""
    table = sim.primary().tables
    assert sim.run_for(60, lambda: not (table.pending or table.in_force.out_of_date
                                        or table.in_force.corrupted))
    sim.run_for(2)
    assert all(content(sim, name) == sim.expected for name in names) and not sim.judge()


def broken(sim: Any, name: str, tid: int, oid: int | None) -> None:
    sim.world.machines[name].disk.engine.broken.add((tid, oid))


def cut_off(sim: Any, name: str) -> None:
    """From other storages: the primary and clients reach it."""
    for other in sim.storage_names:
        if other != name:
            sim.world.network.cut(name, other)
            sim.world.network.cut(other, name)
