"""Transactions that are open while the table changes: they fail no more than others, and hold up
only what they must."""
from collections.abc import Callable, Generator
from typing import Any

import pytest

from neo.client.exception import TransactionFailed
from neo.ctl.node import Ctl
from neo.master.serving.commit.blocking_clients import LOOK
from neo.protocol.limits import AMOUNTS, LOCK_PATIENCE
from neo.protocol.packets import AddStorages, DescribeCluster, DropStorage, Retire, Tweak
from neo.protocol.types import CHUNKS
from neo.simulation.application import pack, record_of
from neo.simulation.simulation import Simulation

SMALL = AMOUNTS._replace(store_batch=1000, store_window=3000)


def order(sim: Simulation, packet: Any) -> Any:
    """What neoctl gets as an answer."""
    ended, name = [], 'O%d' % len(sim.world.machines)
    sim.add_operator(name, lambda machine, rnd: Ctl(rnd, sim.admin, packet),
                     lambda process: ended.append(process.node))
    sim.world.start(name)
    assert sim.run_for(30, lambda: ended)
    assert ended[0].result is not None, ended[0].failure
    return ended[0].result


def is_settled(sim: Simulation) -> bool:
    table = sim.primary().tables.in_force
    return not table.out_of_date and 'F' not in repr(table)


def upload(sim: Simulation, client: str, go_on: Callable[[], Any],
           pause: float = .1) -> Generator[Any, Any, int]:
    """A blob, as long as `go_on()`, with an object at its end."""
    core, work = sim.applications[client].client, sim.work(client)
    yield from work.begin()
    work.attempt.ttid = work.transaction.ttid
    chunks = {}
    while go_on():
        oid = CHUNKS + (yield core.new_oid())
        sim.history.given(oid - CHUNKS, sim.applications[client].label)
        chunks[oid] = pack(work.attempt.number, 0, b'x' * 900)
        yield core.store_chunk(work.transaction, record_of(oid, 0, chunks[oid], None))
        yield pause
    yield from work.change(100, 1)
    tid = yield from work.commit()
    work.attempt.chunks = chunks
    return tid


def test_who_has_only_begun_holds_up_neither_copies_nor_packs() -> None:
    sim = Simulation(1, storages=3, autostart=2, partitions=2, replicas=1, clients=2).start()
    sim.wait(sim.commit('C1', o0=1, o1=1))

    def hang() -> Generator[Any, Any, Any]:
        yield from sim.work('C1').begin()
        yield 10 ** 6
    sim.do('C1', hang())
    sim.run_for(1)
    sim.kill('S2')
    sim.world.machines['S2'].permanent = False
    sim.run_for(10)
    for packet in AddStorages(()), DropStorage('S2'), Tweak((), False):
        order(sim, packet)
    assert sim.run_for(10, lambda: is_settled(sim))

    def packing() -> Generator[Any, Any, Any]:
        client = sim.applications['C2'].client
        return (yield client.order_pack(client.heard))
    sim.wait(sim.do('C2', packing()), seconds=60)


def test_no_number_of_tables_is_too_many_for_a_transaction() -> None:
    sim = Simulation(1, storages=2, partitions=2, replicas=1, clients=2).start()
    sim.wait(sim.commit('C1', o0=1, o1=1))
    going = [1]
    done = sim.do('C1', upload(sim, 'C1', lambda: going, pause=1))
    sim.run_for(1)
    before = sim.primary().tables.in_force.key.ptid
    for _ in range(35):
        sim.kill('S2')
        sim.run_for(1)
        sim.restart('S2')
        assert sim.run_for(30, lambda: not sim.primary().tables.in_force.out_of_date)
    assert sim.primary().tables.in_force.key.ptid > before + 64
    going.clear()
    sim.wait(done)
    assert done.tid
    assert sim.run_for(30, lambda: is_settled(sim))
    sim.run_for(2)
    assert not sim.judge()


def test_all_copies_may_be_started_again_one_after_the_other() -> None:
    """As in an upgrade: none has all that was written then."""
    sim = Simulation(1, storages=2, partitions=2, replicas=1, clients=2,
                     amounts=SMALL).start()
    sim.wait(sim.commit('C1', o0=1, o1=1))
    work, going = sim.work('C1'), [1]

    def uploading() -> Generator[Any, Any, int]:
        yield from work.begin()
        while going:
            yield from work.upload(1, b'x' * 900, 1)
        yield from work.change(0, 2)
        return (yield from work.commit())
    done = sim.do('C1', uploading())
    sim.run_for(3)
    for name in 'S2', 'S1':
        sim.kill(name)
        sim.run_for(1)
        sim.restart(name)
        assert sim.run_for(30, lambda: not sim.primary().tables.in_force.out_of_date)
    going.clear()
    sim.wait(done)
    assert done.result and not sim.judge()


def moving(replicas: int, seconds_before: float = 2,
           **hang: Any) -> tuple[Simulation, Any, list[int]]:
    """`(sim, outcome, going)`: C1 uploads, and then half of the rows move to S3."""
    sim = Simulation(1, storages=3, autostart=2, partitions=6, replicas=replicas, clients=2,
                     amounts=SMALL).start()
    sim.wait(sim.commit('C1', **{'o%d' % i: i for i in range(12)}))
    going = [1]
    outcome = sim.do('C1', upload(sim, 'C1', lambda: going, **hang))
    sim.run_for(seconds_before)
    for packet in AddStorages(()), Tweak((), False):
        order(sim, packet)
    return sim, outcome, going


def trouble(sim: Simulation, client: str = 'C1') -> str:
    return {info.id: info.condition for info in order(sim, DescribeCluster()).nodes}[client]


@pytest.mark.parametrize('replicas', [0, 1])
def test_rows_are_copied_during_an_upload_which_is_never_ended(replicas: int) -> None:
    sim, outcome, going = moving(replicas)
    assert sim.run_for(10, lambda: not sim.primary().tables.in_force.out_of_date)
    assert sim.primary().tables.in_force.readers() == ('S1', 'S2', 'S3')
    sim.run_for(2 * LOCK_PATIENCE)
    assert not is_settled(sim)                      # what was written there only is needed
    assert 'idle for 0 s, holds up moved partitions' in trouble(sim)
    going.clear()
    sim.wait(outcome)
    assert outcome.tid
    assert sim.run_for(30, lambda: is_settled(sim))
    sim.run_for(10)
    assert not trouble(sim) and not sim.judge()


def test_who_begins_to_write_during_a_copy_does_not_keep_it_from_being_read() -> None:
    sim = Simulation(1, storages=2, partitions=2, replicas=1, clients=2, amounts=SMALL).start()
    sim.wait(sim.commit('C1', o0=1, o1=1))
    sim.kill('S2')
    sim.run_for(2)
    sim.wait(sim.commit('C1', o0=2, o1=3))
    sim.world.network.cut('S1', 'S2')           # it is not copied before the upload has begun
    sim.restart('S2')
    sim.run_for(2)
    going = [1]
    outcome = sim.do('C1', upload(sim, 'C1', lambda: going))
    hanging = sim.do('C2', upload(sim, 'C2', lambda: going, pause=3600))
    sim.run_for(2)
    assert sim.primary().tables.in_force.out_of_date
    sim.world.heal()
    assert sim.run_for(20, lambda: not sim.primary().tables.in_force.out_of_date)
    sim.kill('S1')                              # what was written to the other one is enough
    sim.run_for(5)
    going.clear()
    sim.wait(outcome)
    assert outcome.tid and not hanging.done
    sim.restart('S1')
    assert sim.run_for(20, lambda: is_settled(sim))
    assert not sim.judge()


def test_a_storage_that_leaves_stays_until_an_upload_has_ended() -> None:
    sim = Simulation(1, storages=2, autostart=1, partitions=2, clients=1, amounts=SMALL).start()
    sim.wait(sim.commit('C1', o0=1, o1=1))
    going = [1]
    outcome = sim.do('C1', upload(sim, 'C1', lambda: going))
    sim.run_for(1)
    for packet in AddStorages(()), Retire(('S1',), False):
        order(sim, packet)
    sim.run_for(20)
    assert sim.primary().tables.in_force.readers() == ('S1', 'S2')
    going.clear()
    sim.wait(outcome)
    assert outcome.tid
    assert sim.run_for(20, lambda: sim.primary().tables.in_force.storages() == ('S2',))


@pytest.mark.parametrize('cut', ['never reached', 'during the copy', 'after the copy'])
@pytest.mark.parametrize('replicas', [0, 1])
def test_an_upload_goes_on_where_the_row_was_if_its_client_can_not_reach_the_new_storage(
        replicas: int, cut: str) -> None:
    sim = Simulation(1, storages=3, autostart=2, partitions=6, replicas=replicas, clients=2,
                     amounts=SMALL).start()
    sim.wait(sim.commit('C1', **{'o%d' % i: i for i in range(12)}))
    network = sim.world.network
    for source in 'S1', 'S2':                   # it is not copied before the upload has begun
        network.cut('S3', source)
    if cut == 'never reached':
        network.cut('C1', 'S3')
    for packet in AddStorages(()), Tweak((), False):
        order(sim, packet)
    sim.run_for(2)
    going = [1]
    outcome = sim.do('C1', upload(sim, 'C1', lambda: going))
    sim.run_for(2)
    if cut == 'during the copy':
        network.cut('C1', 'S3')
    for source in 'S1', 'S2':
        network.mend('S3', source)
    assert sim.run_for(60, lambda: not sim.primary().tables.in_force.out_of_date)
    if cut == 'after the copy':
        sim.run_for(1)
        network.cut('C1', 'S3')
    sim.run_for(2 * LOCK_PATIENCE)
    assert not is_settled(sim)                  # what S3 does not have is where the rows were
    going.clear()
    sim.wait(outcome)
    assert outcome.tid
    sim.world.heal()
    assert sim.run_for(60, lambda: is_settled(sim))
    sim.run_for(10)
    assert sim.primary().tables.in_force.readers() == ('S1', 'S2', 'S3')
    assert not sim.judge()


def test_who_hangs_after_a_store_is_named_and_ended() -> None:
    sim, outcome, going = moving(0, pause=3 * LOCK_PATIENCE)
    sim.run_for(3 * LOOK)
    assert 'holds up moved partitions' in trouble(sim)
    assert sim.run_for(LOCK_PATIENCE, lambda: is_settled(sim))
    sim.run_for(2 * LOOK)
    assert not trouble(sim) and not outcome.done
    going.clear()
    sim.wait(outcome)
    assert isinstance(outcome.error, TransactionFailed)


def test_who_hangs_with_a_lock_is_named_and_only_that_transaction_is_ended() -> None:
    sim = Simulation(1, clients=2).start()
    sim.wait(sim.commit('C1', o0=1))

    def hang() -> Generator[Any, Any, Any]:
        work = sim.work('C1')
        yield from work.change(0, 2)
        yield from work.vote()
        yield 3 * LOCK_PATIENCE
        yield sim.applications['C1'].client.finish(work.transaction)
    hanging = sim.do('C1', hang())
    sim.run_for(1)
    other = sim.do('C1', upload(sim, 'C1', lambda: not waiting.done))
    waiting = sim.commit('C2', o0=3)
    said = [trouble(sim) for _ in range(12) if not sim.run_for(LOOK / 2, lambda: False)]
    assert any('holds up other transactions' in text for text in said)
    sim.wait(waiting, other, seconds=2 * LOCK_PATIENCE)
    assert waiting.tid and other.tid and not hanging.done
    sim.wait(hanging)
    assert isinstance(hanging.error, TransactionFailed)
    assert not sim.judge()
