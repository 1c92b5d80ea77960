"""A file of large values that cannot be read delays only the partitions that have values in it."""
from collections.abc import Iterator
from contextlib import closing
from pathlib import Path
from typing import Any

import pytest

from neo.protocol.checksum import NO_DATA, checksum
from neo.protocol.packets import AddStorages, SetReplicas, Tweak
from neo.protocol.types import MAX_ID, CheckedRow, StoredRecord
from neo.protocol.versions import PRESENT
from neo.simulation.disk import SqliteDisk
from neo.simulation.simulation import Simulation

from ..database_files import large_paths
from .clusters import Neoctl, disk, plant
from .test_absent_files import DATA, commit
from .test_check_every import pack

VALUES = {8: DATA, 9: b'small', 10: DATA, 11: b'small', 12: b'later', 13: b'later'}


@pytest.fixture(params=['one transaction', 'several'])
def sim(tmp_path: Path, request: Any) -> Iterator[Any]:
    """S1 has the only copy of four partitions, with large values in 0 and 2."""
    sim: Any = Simulation(storages=2, replicas=0, partitions=4, autostart=1,
                          disk=lambda rnd, name: SqliteDisk(rnd, str(tmp_path / name)))
    sim.cluster_version = PRESENT
    with closing(sim.start()):
        sim.neoctl, sim.records, tid = Neoctl(sim), {}, commit(sim)
        for oid, data in VALUES.items():
            tid = commit(sim) if request.param == 'several' else tid
            sim.records[oid] = StoredRecord(oid, tid, 0, checksum(data), data, None)
            put(sim, 'S1', sim.records[oid])
        sim.file, = large_paths(disk(sim, 'S1').path)
        sim.aside = tmp_path / 'aside'
        sim.neoctl.ask(AddStorages(()))
        yield sim


def put(sim: Any, name: str, record: StoredRecord) -> None:
    plant(sim, name, record.oid, record.tid, record, partitions=4)


def reaches(sim: Any, name: str, letters: str) -> bool:
    return bool(sim.run_for(60, lambda: sim.primary().tables.in_force.letters(name) == letters))


def has(sim: Any, name: str, *oids: int) -> bool:
    with disk(sim, name).unobserved() as engine:
        return all(engine.load(oid, MAX_ID)[4] == VALUES[oid] for oid in oids)


def add_copy(sim: Any) -> None:
    sim.neoctl.ask(SetReplicas(1))
    sim.neoctl.ask(Tweak((), False))


def test_the_other_partitions_move(sim: Any) -> None:
    sim.file.rename(sim.aside)
    sim.neoctl.ask(Tweak(('S1',), False))
    assert reaches(sim, 'S2', 'OUOU') and has(sim, 'S2', 9, 11, 13)
    sim.run_for(100)
    assert reaches(sim, 'S2', 'OUOU') and reaches(sim, 'S1', 'F.F.')
    text = sim.neoctl.conditions()['S2']
    assert 'partitions 0, 2' in text and str(sim.file) in text and 'troubleshooting.md' in text
    sim.aside.rename(sim.file)
    assert reaches(sim, 'S2', 'UUUU') and has(sim, 'S2', *VALUES)
    assert not sim.neoctl.conditions().get('S2')


def test_a_corrupt_record_of_another_partition_is_skipped(sim: Any) -> None:
    put(sim, 'S1', sim.records[11]._replace(data=b'rot'))
    sim.file.rename(sim.aside)
    add_copy(sim)
    assert reaches(sim, 'S2', 'OUOU') and has(sim, 'S2', 9, 13)


def test_retries_do_not_hold_up_a_pack(sim: Any) -> None:
    sim.file.rename(sim.aside)
    add_copy(sim)
    sim.run_for(35)
    pack(sim, commit(sim))
    assert sim.run_for(10, lambda: sim.primary().tables.in_force.last_pack.tid)
    sim.run_for(10)
    sim.aside.rename(sim.file)
    assert reaches(sim, 'S2', 'UUUU') and has(sim, 'S2', *VALUES)


def test_the_destination_lacks_the_file_and_the_source_is_corrupt(sim: Any) -> None:
    add_copy(sim)
    assert reaches(sim, 'S2', 'UUUU')
    put(sim, 'S2', sim.records[8]._replace(data=b'rot'))
    sim.file.rename(sim.aside)
    tid = commit(sim)
    for oid in range(20, 24):           # S1 differs everywhere
        put(sim, 'S1', StoredRecord(oid, tid, 0, NO_DATA, None, None))
    sim.neoctl.compare(*[CheckedRow(partition, 'S2') for partition in range(4)], first=tid)
    sim.run_for(100)
    assert reaches(sim, 'S1', 'OUUU')
    sim.aside.rename(sim.file)
    assert reaches(sim, 'S1', 'UUUU') and has(sim, 'S1', *VALUES)
