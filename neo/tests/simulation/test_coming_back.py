"""What a truncation has removed comes back with its tids, whatever dies meanwhile: as neomigrate
does it, from a copy that was made before."""
from collections.abc import Generator
from typing import Any

import pytest

from neo.client.exception import NEOStorageError
from neo.cluster.ids import term_of
from neo.protocol.types import Backup
from neo.simulation.copying import Copy
from neo.simulation.simulation import Simulation

from .test_truncation import Order, committed, is_whole, read


def truncated(seed: int, to: int = 0, **options: Any) -> tuple[Any, list[int]]:
    """A cluster that was brought back to the first of three tids, or to nothing, and the tids of
    what is gone."""
    sim, tids = committed(seed, **options)
    bring_back(sim, tids[0] if to else 0)
    return sim, tids[1:] if to else tids


def bring_back(sim: Simulation, tid: int) -> None:
    order = Order(sim, tid)
    assert sim.run_for(20, lambda: order.ctl is not None and sim.running())
    assert order.ctl is not None and order.ctl.result is not None
    assert 'were removed' in order.ctl.result.message
    del sim.world.machines['O1']


def copy(sim: Simulation, client: str, tids: list[int]) -> Any:
    """Import a transaction for each tid, which changes two objects; again, if that was in vain, as
    neomigrate does."""
    application = sim.applications[client]

    def importing() -> Generator[Any, Any, Any]:
        core = application.client
        while True:
            yield core.when_ready()
            if core.last_tid >= tids[-1]:
                return core.last_tid
            assert core.last_tid < tids[0]          # all or nothing
            work = sim.work(client)
            for oid in range(2 * len(tids)):
                work.write(oid, oid)
            try:
                yield from Copy([work], tids).commit()
            except NEOStorageError as error:
                assert 'is not above' not in str(error)
                yield .5
    return sim.do(client, importing())


def is_back(sim: Simulation, tids: list[int], client: str = 'C2') -> None:
    """Everything is there, and goes on above all that was ever given."""
    sim.run_for(2)
    assert [read(sim, client, oid) for oid in range(2 * len(tids))] == [*range(2 * len(tids))]
    past = sim.past()
    terms = {term_of(ttid) for tid, (ttid, _) in past.transactions.items() if tid in tids}
    assert len(terms) == 1 and terms.pop() > 1
    after = sim.commit('C1', o0=9)
    sim.wait(after)
    sim.run_for(3)
    assert after.error is None and after.tid > tids[-1]
    assert not sim.judge()


@pytest.mark.parametrize('to', [0, 1])
def test_it_comes_back(to: int) -> None:
    sim, tids = truncated(1, to)
    copied = copy(sim, 'C1', tids)
    sim.wait(copied)
    is_back(sim, tids)
    bring_back(sim, tids[0])                        # and may go once more
    sim.run_for(2)
    assert read(sim, 'C2', 0) == 0 and read(sim, 'C2', 1) == (1 if to else None)


def goes_on(sim: Simulation, copied: Any) -> None:
    """To the end, once nobody dies any more."""
    sim.run_for(3)
    for process in sim.world.processes():
        process.doom = None
    sim.restart()
    sim.wait(copied)


@pytest.mark.release
@pytest.mark.parametrize('kind, number', [
    *[('effect', number) for number in range(1, 12)],
    *[(kind, number) for kind in ('commit', 'committed') for number in range(1, 4)]])
@pytest.mark.parametrize('died', ['S1', 'S2', 'M1'])
def test_somebody_dies_meanwhile(died: str, kind: str, number: int) -> None:
    sim, tids = truncated(number, number % 2)
    sim.world.machines[died].process.doom = kind, number
    copied = copy(sim, 'C1', tids)
    goes_on(sim, copied)
    assert sim.run_for(60, lambda: is_whole(sim))
    is_back(sim, tids)


@pytest.mark.parametrize('number', range(1, 16))
def test_both_copies_die_and_then_everything(number: int) -> None:
    sim, tids = truncated(number)
    sim.world.machines['S1'].process.doom = 'committed', 1 + number % 3
    sim.world.machines['S2'].process.doom = 'effect', number
    copied = copy(sim, 'C1', tids)
    goes_on(sim, copied)
    sim.kill()
    sim.restart()
    assert sim.run_for(60, lambda: is_whole(sim))
    is_back(sim, tids)


def test_a_storage_that_was_away_since_before_has_what_came_back() -> None:
    """And not what it had with the same tids."""
    sim, tids = committed(3)
    sim.kill('S2')
    sim.run_for(.5)
    bring_back(sim, tids[0])
    copied = copy(sim, 'C1', tids[1:])
    sim.wait(copied)
    sim.restart('S2')
    assert sim.run_for(60, lambda: is_whole(sim))
    sim.kill('S1')
    sim.run_for(2)
    assert [read(sim, 'C2', oid) for oid in range(4)] == [0, 1, 2, 3]
    sim.restart('S1')
    assert sim.run_for(60, lambda: is_whole(sim))
    is_back(sim, tids[1:])


@pytest.mark.parametrize('since', ['before', 'truncated'])
def test_an_old_disk_is_noticed(since: str) -> None:
    """It lacks what came back, though it knows of higher tids that were told."""
    sim, tids = committed(4)
    disk = sim.world.machines['S2'].disk
    if since == 'before':
        disk.wants_copy = True
        sim.wait(sim.commit('C1', o7=1))
    bring_back(sim, tids[0])
    sim.run_for(3)
    if since == 'truncated':
        disk.wants_copy = True
        sim.wait(sim.commit('C2', o7=1))
        bring_back(sim, tids[0])
    copied = copy(sim, 'C1', tids[1:])
    sim.wait(copied)
    sim.run_for(3)
    sim.kill('S2')
    disk.put_back()
    sim.world.promises.clear()
    sim.restart('S2')
    assert sim.run_for(60, lambda: is_whole(sim))
    sim.kill()
    sim.restart()
    assert sim.run_for(60, lambda: is_whole(sim))
    is_back(sim, tids[1:])


@pytest.mark.parametrize('is_removed', [False, True])
def test_later_commits_do_not_make_a_backup_of_removed_data_count(is_removed: bool) -> None:
    sim, (kept, removed, _) = committed(1)
    bring_back(sim, kept)
    commit = sim.commit('C1', o0=4)
    sim.wait(commit)
    assert commit.tid > removed
    master = sim.primary()
    master.backups.learn(Backup(removed if is_removed else kept, master.now))
    assert ('rolled back' in master.backups.age(commit.tid).obsolete) == is_removed
