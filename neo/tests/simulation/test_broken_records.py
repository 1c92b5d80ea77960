"""Single records are broken: they come from other copies, and the rest is served."""
from collections.abc import Generator
from typing import Any

import pytest

from neo.client.exception import BrokenData
from neo.cluster.monitoring import summary
from neo.protocol.packets import AddStorages, DescribeCluster, ForceStart, Tweak
from neo.protocol.types import CheckedRow
from neo.storage.engine.interface import BrokenData as Broken

from .clusters import begin, broken, content, poll, whole, write


def two() -> Any:
    """Two copies, each with another record that can't be read."""
    sim = begin(2, replicas=1)
    write(sim)
    broken(sim, 'S1', sim.tids[7], 2)
    broken(sim, 'S2', sim.tids[4], 3)
    return sim


@pytest.mark.parametrize('how', ['check', 'read', 'check and a reference'])
def test_copies_with_different_broken_records_mend_each_other(how: Any) -> None:
    sim = two()
    before = sim.primary().tables.in_force
    if how == 'read':
        for _ in range(3):                      # successive clients read different copies
            sim.kill('C1')                      # nothing is in its cache
            sim.restart('C1')
            sim.wait(sim.do('C1', read_all(sim)))
        sim.run_for(3)
    else:
        sim.neoctl.check(CheckedRow(0, 'S1' if 'reference' in how else None))
    whole(sim, 'S1', 'S2')
    # Who is right is kept there until that was compared.
    assert sim.primary().tables.in_force.key.ptid == before.key.ptid + 2 * ('reference' in how)
    assert not sim.neoctl.conditions()


def read_all(sim: Any) -> Generator[Any, Any, Any]:
    client = sim.applications['C1'].client
    yield client.when_ready()
    for tid in sim.tids:
        for oid in range(4):
            found = yield client.load_before(oid, tid + 1)
            assert found[0] == tid


def test_a_broken_record_leaves_the_rest_of_the_row_readable() -> None:
    """S1 can't reach S2 to mend it, and then S2 is lost for good."""
    sim = two()
    for a, b in ('S1', 'S2'), ('S2', 'S1'):
        sim.world.network.cut(a, b)
    sim.neoctl.compare()
    assert sim.primary().tables.in_force.letters('S1') == 'U'
    assert summary.may_lose(sim.neoctl.ask(DescribeCluster())) == {'storages': 0, 'machines': 0}
    sim.kill('S2')
    assert sim.run_for(30, lambda: sim.running() and not sim.primary().tables.pending)
    sim.wait(sim.commit('C1', o2=99))
    sim.kill('C1')
    sim.restart('C1')
    client = sim.applications['C1'].client

    def read() -> Generator[Any, Any, Any]:
        yield client.when_ready()
        assert (yield client.load_before(2, sim.tids[7]))[0] == sim.tids[6]
        yield client.load_before(2, sim.tids[7] + 1)
    reading = sim.do('C1', read())
    sim.wait(reading)
    assert isinstance(reading.error, BrokenData)
    sim.world.heal()
    sim.restart('S2')
    assert poll(sim, 60, lambda: not sim.neoctl.conditions())
    assert content(sim, 'S1') == content(sim, 'S2') and not sim.judge()
    assert summary.may_lose(sim.neoctl.ask(DescribeCluster())) == {'storages': 1, 'machines': 0}


def test_a_start_that_is_forced_says_which_records_are_lost() -> None:
    """S1 could not reach S2 to mend it, and S2 is lost with the primary."""
    sim = begin(2, replicas=1)
    write(sim)
    broken(sim, 'S1', sim.tids[7], 2)
    for a, b in ('S1', 'S2'), ('S2', 'S1'):
        sim.world.network.cut(a, b)
    sim.neoctl.compare()
    sim.kill('S2', 'M1')
    sim.restart('M1')
    sim.run_for(10)
    assert not sim.running()
    assert '1 record is corrupt in every connected copy: object 0x2 of ' in sim.neoctl.ask(
        ForceStart()).message
    sim.wait(sim.commit('C1', o1=99))


def test_a_storage_copies_all_but_what_is_broken_in_the_only_copy() -> None:
    sim = begin(2, replicas=0, autostart=1)
    for value in range(6):
        done = sim.commit('C1', **{'o%d' % oid: value for oid in range(4)})
        sim.wait(done)
        sim.tids.append(done.tid)
    broken(sim, 'S1', sim.tids[3], 2)
    sim.neoctl.ask(AddStorages(()))
    sim.neoctl.ask(Tweak(('S1',), False))
    assert sim.run_for(60, lambda: sim.primary().tables.in_force.storages() == ('S2',))
    sim.run_for(1)
    assert 'object 0x2 is corrupt at ' in sim.neoctl.conditions()['S2']
    with sim.world.machines['S2'].disk.unobserved() as engine:
        assert engine.load(2, sim.tids[3])[0] == sim.tids[2]
        with pytest.raises(Broken):
            engine.load(2, sim.tids[3] + 1)


def test_a_copy_that_is_whole_stays_until_others_have_what_only_it_has() -> None:
    """S1 has a broken record, and S3, which takes the place of S2, can reach S1 only."""
    sim = begin(3, replicas=1, autostart=2)
    write(sim)
    broken(sim, 'S1', sim.tids[7], 2)
    for name in 'S1', 'S3':
        sim.world.network.cut(name, 'S2')
        sim.world.network.cut('S2', name)
    sim.neoctl.ask(AddStorages(()))
    sim.neoctl.ask(Tweak(('S2',), False))
    sim.run_for(60)
    assert sim.primary().tables.in_force.letters('S2') == 'F'
    sim.world.heal()
    assert sim.run_for(60, lambda: sim.primary().tables.in_force.storages() == ('S1', 'S3'))
    assert poll(sim, 60, lambda: not sim.neoctl.conditions())
    whole(sim, 'S1', 'S3')
