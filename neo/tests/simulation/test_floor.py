"""Commits at the floor of two copies (docs/design/floor.md).  The floor's oracle watches each."""
from collections.abc import Generator
from random import Random
from typing import Any

import pytest

from neo.client.exception import ClusterFull, NEOStorageError
from neo.protocol.limits import FILL_STUCK, LOCK_PATIENCE, WAIT_TIMEOUT
from neo.protocol.packets import Lock, SetPolicy
from neo.simulation.application import GaveUp
from neo.simulation.copying import Copy
from neo.simulation.rebuilds import Swaps
from neo.simulation.simulation import Simulation
from neo.storage.full_disk import PACKED

from ..advice import advised
from ..advice.following import Simulated
from .clusters import Neoctl, content, disk, letters
from .test_promises import vote
from .test_truncation import read

Thread = Generator[Any, Any, Any]


def cluster(storages: int = 3, replicas: int = 2) -> Any:
    sim = Simulation(storages=storages, replicas=replicas, partitions=3, clients=2,
                     stateful=('M1',)).start()
    commit(sim, o0=0, o1=0, o2=0)
    sim.run_for(2)
    return sim


def commit(sim: Any, seconds: float = 1, **values: int) -> None:
    outcome = sim.commit('C1', **values)
    sim.wait(outcome, seconds=seconds)
    assert outcome.tid


def lose(sim: Any, *names: str) -> Any:
    for name in names:
        sim.kill(name)
        sim.run_for(1)
    return sim


def ends_well(sim: Any) -> None:
    sim.restart()
    assert sim.run_for(30, lambda: sim.running() and letters(sim) <= {'U', '.'})
    sim.run_for(3)
    assert not sim.judge()


def answers_reads(sim: Any, client: str) -> None:
    def sync() -> Thread:
        yield sim.applications[client].client.sync()
    began = sim.world.now
    outcome = sim.do(client, sync())
    sim.wait(outcome)
    assert outcome.error is None
    assert read(sim, client, 2) == 0 and read(sim, client, 99) is None      # which is not cached
    assert sim.world.now - began < 1


def in_doubt(sim: Any) -> Any:
    """Lose S3, and then S2 while it is asked to lock a commit of C1.  Return that commit."""
    lose(sim, 'S3')
    locks = sim.world.counts[Lock.__name__]
    outcome = sim.commit('C1', o0=1)
    assert sim.run_for(1, lambda: sim.world.counts[Lock.__name__] > locks)
    sim.kill('S2')
    sim.run_for(5)
    return outcome


@pytest.mark.parametrize('returning', ['S2', 'S3'])
def test_a_commit_that_loses_its_second_copy_while_it_is_locked_waits(returning: str) -> None:
    sim = cluster()
    outcome = in_doubt(sim)
    sim.run_for(2 * WAIT_TIMEOUT)
    assert sim.running() and not outcome.done
    sim.restart(returning)
    sim.wait(outcome, seconds=10)
    assert outcome.tid in [record.tid for record in content(sim, returning)]
    ends_well(sim)


@pytest.mark.parametrize('fails_over', [False, True])
def test_a_vote_is_a_promise_across_the_floor(fails_over: bool) -> None:
    sim = lose(cluster(), 'S3')
    promised = vote(sim, 'C1', 3)
    lose(sim, 'S2').run_for(3)
    if fails_over:
        lose(sim, 'M1').restart('M1')
    sim.run_for(WAIT_TIMEOUT + LOCK_PATIENCE)
    rival = sim.commit('C2', o0=2)
    sim.run_for(1)
    assert not promised.done and not rival.done
    sim.restart('S3')
    sim.wait(promised, rival, seconds=10)
    assert promised.tid and isinstance(rival.error, GaveUp)
    ends_well(sim)


@pytest.mark.parametrize('has_doubt', [False, True])
def test_a_commit_that_has_not_voted_fails_in_time_and_reads_are_answered(has_doubt: bool) -> None:
    sim = cluster()
    if has_doubt:
        in_doubt(sim)
    else:
        lose(sim, 'S3', 'S2')
    outcome = sim.commit('C1', o1=1)
    sim.run_for(WAIT_TIMEOUT - 2)
    assert not outcome.done
    answers_reads(sim, 'C1')
    answers_reads(sim, 'C2')
    sim.wait(outcome, seconds=4)
    assert isinstance(outcome.error, NEOStorageError)
    command = advised(str(outcome.error), ': see `neoctl print summary`', 'transactions.py')
    assert 'commits wait for a second copy' in str(outcome.error)
    assert 'until S2 or S3 is up to date' in ' '.join(Simulated(sim)(*command).split())
    ends_well(sim)
    assert read(sim, 'C2', 1) == 0


@pytest.mark.parametrize('one_by_one', [False, True])
def test_an_import_waits_for_a_second_copy_and_continues(one_by_one: bool) -> None:
    sim = lose(cluster(), 'S3')
    works = [sim.work('C1') for _ in range(40)]
    for work in works:
        work.write(10 + work.attempt.number, 0)
    tids = [work.client.heard + number for number in range(1, 41)]
    locks = sim.world.counts[Lock.__name__]
    outcome = sim.do('C1', Copy(works, tids).commit(one_by_one))
    assert sim.run_for(1, lambda: sim.world.counts[Lock.__name__] > locks + 4)
    lose(sim, 'S2').run_for(10)
    assert not outcome.done
    sim.restart('S3')
    sim.wait(outcome, seconds=20)
    assert outcome.error is None
    ends_well(sim)
    assert sim.past().transactions.keys() >= set(tids)


def test_two_full_disks_refuse_commits_but_not_a_pack_with_its_collection() -> None:
    sim = cluster()
    commit(sim, o0=1)
    for name in 'S2', 'S3':
        disk(sim, name).engine.reserve = 1 << 20
    disk(sim, 'S3').full = True
    commit(sim, o0=2, o1=2, o2=2)
    disk(sim, 'S2').full = True
    refused = sim.commit('C1', o0=3)
    sim.wait(refused, seconds=1)
    assert isinstance(refused.error, ClusterFull)

    def collect_and_pack() -> Thread:
        work = sim.work('C1')
        yield from work.read(1)
        work.collect(1)
        yield from work.begin()
        work.procedure.metadata = PACKED, b'', b'', b''
        tid = yield from work.commit()
        yield work.client.order_pack(tid, tid)
    pack = sim.do('C1', collect_and_pack())
    sim.wait(pack, seconds=FILL_STUCK + 5)      # it first lets S3 try to catch up
    assert pack.error is None
    for name in 'S1', 'S2':
        assert sorted(record.oid for record in content(sim, name) if record.data) == [0, 2]
    disk(sim, 'S2').full = disk(sim, 'S3').full = False
    commit(sim, 10, o0=4)
    ends_well(sim)


def test_a_rebuild_begins_at_once() -> None:
    sim = cluster(storages=4)
    Neoctl(sim).ask(SetPolicy('rebuild-after', 3600))
    first, second, _ = sim.world.in_force.readable[0]
    lose(sim, first).run_for(10)
    assert not sim.world.in_force.rebuild.stand_ins
    sim.kill(second)
    commit(sim, 10, o0=1, o1=1, o2=1)
    assert sim.world.in_force.rebuild.stand_ins


def test_growth_never_waits_until_there_have_been_three_copies() -> None:
    sim = cluster(replicas=0)
    neoctl = Simulated(sim)
    neoctl('set', 'replicas', '2')
    commit(sim, o0=1, o1=1, o2=1)
    lose(sim, 'M1').restart('M1')
    commit(sim, 10, o0=2, o1=2, o2=2)
    neoctl('tweak')
    commit(sim, o0=3, o1=3, o2=3)
    assert sim.run_for(30, lambda: letters(sim) == {'U'})
    outcome = lose(sim, 'S3', 'S2').commit('C1', o0=4)
    sim.run_for(10)
    assert not outcome.done
    ends_well(sim)


def test_a_forced_start_never_waits_until_there_are_three_copies_again() -> None:
    sim = cluster()
    sim.kill('M1', 'S2', 'S3')
    sim.world.machines['M1'].store.lose()
    sim.restart('M1')
    sim.run_for(10)
    neoctl = Simulated(sim)
    neoctl('start', '--force')
    commit(sim, 10, o0=1, o1=1, o2=1)
    lose(sim, 'M1').restart('M1')
    commit(sim, 10, o0=2, o1=2, o2=2)
    for name in 'S2', 'S3':             # their databases belong to the previous timeline
        Swaps(sim, Random(1)).swap(name)
    sim.restart()
    sim.run_for(3)
    for command in 'drop S2', 'drop S3', 'add all', 'tweak':
        neoctl(*command.split())
    ends_well(sim)
    outcome = lose(sim, 'S3', 'S2').commit('C1', o0=3)
    sim.run_for(10)
    assert not outcome.done


def test_the_advice_of_the_status_ends_the_floor() -> None:
    sim = cluster()
    doubtful = in_doubt(sim)
    waiting = sim.commit('C2', o1=1)
    neoctl = Simulated(sim)
    command = advised(neoctl.problems(), 'on one disk instead, run `neoctl set replicas %d`')
    assert command == ['set', 'replicas', '1'] and not (doubtful.done or waiting.done)
    neoctl(*command)
    sim.wait(doubtful, waiting, seconds=2)
    assert doubtful.tid and waiting.tid and 'second copy' not in neoctl.problems()
    ends_well(sim)
