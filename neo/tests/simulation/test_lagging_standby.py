"""What a standby that is behind shows and keeps while its upstream packs and collects."""
from types import SimpleNamespace
from typing import Any

import pytest

from neo.client.exception import NEOStorageError
from neo.client.packing.deletions import METADATA, deletion
from neo.history.facts import ClusterFacts
from neo.master.serving.history.standby_waits import STALLED
from neo.protocol.packets import SetPolicy, Takeover
from neo.protocol.types import HoldKind
from neo.simulation.collecting import SimulatedInternals
from neo.simulation.inventory import Thread, record_of
from neo.simulation.two_sites import START, STOP
from neo.standby.follower import Follower

from ..advice import advised
from ..advice.following import Simulated
from .by_hand import ByHand, small_sites

TAKEOVER = Takeover(False, True)


class Pair:
    """Site b has copied objects 1 to 3, and copies more only when the test says so."""

    def __init__(self) -> None:
        sites = small_sites()
        self.a, self.b, self.run_for = sites.a, sites.b, sites.run_for
        for site in self.a, self.b:     # without their workload
            site.sim.kill('C1' + site.name)
            site.sim.restart('C1' + site.name)
        self.serials: dict[int, int] = {}
        self.first = [self.write(oid) for oid in (1, 2, 3)][-1]
        self.host = ByHand(self.b, self.a)
        self.b.send_command(START)
        self.run_for(.5)
        self.host.rounds(5)

    def write(self, oid: int, collects: bool = False, site: Any = None, status: str = ' ') -> int:
        def thread() -> Thread:
            client, base = site.client, self.serials.get(oid, 0)
            yield client.new_oid()
            transaction = yield client.begin()
            client.store(transaction,
                         deletion(oid, base) if collects else record_of(oid, base, b'data'))
            yield client.vote(transaction, METADATA if collects else (status, b'', b'', b''))
            self.serials[oid] = yield client.finish(transaction)
        site = site or self.a
        site.sim.wait(done := site.do(thread()))
        assert done.error is None
        return self.serials[oid]

    def begin_pack(self, tid: int, collected: int = 0) -> Any:
        def thread() -> Thread:
            yield self.a.client.order_pack(tid, collected)
        return self.a.do(thread())

    def pack(self, tid: int, collected: int = 0) -> None:
        self.a.sim.wait(self.begin_pack(tid, collected))

    def copy(self, upto: int) -> int:
        """Return the last transaction that the standby shows afterwards."""
        follower = self.host.follower
        for _ in range(6):
            here, there = follower._report()[1], follower._upstream_state()
            if follower._apply_pack(here, there):
                follower._copy(here, there, upto)
            self.run_for(.2)
        return self.host.states()[0].last

    def table(self) -> Any:
        return self.host.states()[0].table


@pytest.fixture
def pair() -> Pair:
    return Pair()


def test_a_takeover_keeps_what_precedes_a_collection(pair: Pair) -> None:
    copied = pair.write(1)
    pair.pack(pair.first, pair.write(2, collects=True))
    pair.copy(copied)
    assert 'removed' not in pair.b.order(TAKEOVER)
    assert pair.host.states()[0].last == copied and pair.b.sim.past().revisions[2]


@pytest.mark.parametrize('was_overtaken', [False, True])
def test_it_advances_and_collects_while_a_collection_is_always_ahead(
        pair: Pair, was_overtaken: bool) -> None:
    packed = pair.first
    if was_overtaken:
        packed = [pair.write(4), pair.write(4)][-1]
    pair.pack(packed, previous := pair.write(1, collects=True))
    pair.copy(packed)
    for oid in 2, 3:
        pair.pack(packed, latest := pair.write(oid, collects=True))
        assert pair.copy(previous) == previous == pair.table().last_pack.collected
        previous = latest


def test_packed_history_is_not_shown_while_the_upstream_imports_it(pair: Pair) -> None:
    def hold(tid: int | None) -> Thread:
        yield pair.a.client.hold_history(HoldKind.IMPORT, tid)
    pair.a.sim.wait(pair.a.do(hold(0)))
    pair.write(1, status='p')
    pair.host.rounds(3)
    assert pair.host.states()[0].last == pair.first and 'is importing' in pair.host.said[-1]
    last = pair.write(2, status='p')
    pair.a.sim.wait(pair.a.do(hold(None)))
    pair.host.rounds(3)
    assert pair.host.states()[0].last == last


def test_a_pack_of_copied_history_discards_no_batch(pair: Pair) -> None:
    pair.write(1)
    states = pair.host.states()
    pair.pack(pair.first)
    assert pair.host.follower._copy(*states)


def test_a_manual_pack_waits_while_the_standby_advances(pair: Pair) -> None:
    tids = [pair.write(1) for _ in range(4)]
    pack, client = pair.begin_pack(tids[-1]), pair.a.client
    pair.run_for(1)
    request, = client.operations.unfinished
    assert 'standby' in request.waits_for(client)
    for tid in tids:
        pair.run_for(STALLED / 2)
        assert not pack.done and pair.copy(tid) == tid
    pair.host.rounds(1)
    assert pack.done or pair.run_for(1, lambda: pack.done)


@pytest.mark.parametrize('returns', [False, True])
def test_the_next_primary_waits_for_the_standby_too(pair: Pair, returns: bool) -> None:
    tids = [pair.write(1) for _ in range(4)]
    pair.begin_pack(tids[-1])
    pair.run_for(1)
    pair.a.sim.kill('M1a')
    pair.a.sim.restart('M1a')
    neoctl = Simulated(pair.a.sim)
    for tid in tids if returns else tids[:1]:
        pair.run_for(STALLED / 2)
        assert 'waiting for a standby' in neoctl('print', 'pack')
        assert not returns or pair.copy(tid) == tid
    pair.run_for(STALLED + 1)
    assert 'done' in neoctl('print', 'pack')


def test_no_undo_can_refer_to_a_deletion_that_is_shown(pair: Pair) -> None:
    unlinked, deleted = pair.write(4), pair.write(2, collects=True)
    pair.pack(unlinked)
    follower = pair.host.follower
    assert not follower._copy(*pair.host.states())
    assert (pair.host.states()[0].last, pair.table().packed) == (unlinked, unlinked)
    assert pair.copy(deleted) == deleted


@pytest.mark.parametrize('reader', ['standby', 'backup'])
def test_copies_of_the_standby_know_a_collection_before_it_has_run_there(
        pair: Pair, reader: str) -> None:
    packed, deleted = pair.write(4), pair.write(4, collects=True)
    pair.pack(packed, deleted)
    assert pair.copy(packed) == pair.first
    follower = pair.host.follower
    follower._copy(follower._report()[1], follower._upstream_state())
    pair.b.sim.freeze('S1b')            # the pack's second table has to wait
    assert pair.host.states()[0].last == deleted and not pair.table().last_pack.collected
    line = pair.host.lines[0]
    if reader == 'standby':
        facts = Follower(pair.host, line, line)._upstream_state().facts
    else:
        access = SimpleNamespace(run=lambda function: line.run(function, line.core))
        facts = ClusterFacts(SimpleNamespace(internals=SimulatedInternals(access))).read()
    assert facts.whole_from == deleted


def overtake(pair: Pair) -> tuple[int, int]:
    """Return a complete transaction and an incomplete one, which the standby has both copied."""
    complete, incomplete = pair.write(1), pair.write(2)
    pair.pack(pair.write(2))
    assert pair.copy(incomplete) == complete
    pair.a.sim.kill('M1a', 'S1a')
    return complete, incomplete


@pytest.mark.parametrize('command', [TAKEOVER, STOP])
def test_a_promotion_removes_only_from_the_damage_on_and_saves_it(pair: Pair, command: Any) -> None:
    hidden = overtake(pair)
    assert 'would be saved' in pair.b.order(Takeover(True))
    assert 'are being saved' in str(pair.b.ask(command)[1])
    pair.host.rounds(2)
    assert 'removed, and saved in a file' in pair.b.order(command)
    assert pair.host.kept == [hidden] and max(pair.b.sim.past().transactions) == hidden[0]


class DiskFull(ByHand):

    def keep(self, after: int, last: int) -> str:
        raise NEOStorageError('the disk is full')


def test_a_takeover_that_cannot_save_must_be_forced(pair: Pair) -> None:
    complete, _ = overtake(pair)
    pair.host.__class__ = DiskFull
    pair.b.ask(TAKEOVER)
    pair.host.rounds(1)
    neoctl = Simulated(pair.b.sim)
    assert 'not saved: the disk is full' in neoctl.refused('takeover', '-y')
    pair.host.kill()
    words = advised(neoctl.refused('takeover', '-y'), 'saving them, run `neoctl takeover --force`')
    assert 'NOT saved' in neoctl(*words, '-y')
    assert max(pair.b.sim.past().transactions) == complete


def test_a_forced_takeover_does_not_wait_long_for_the_rescue(pair: Pair) -> None:
    complete, _ = overtake(pair)
    pair.b.ask(TAKEOVER)
    pair.run_for(30)                    # the follower is connected, and does not finish
    refusal = str(pair.b.ask(TAKEOVER)[1])
    words = advised(refusal, 'and lose them, run `neoctl takeover --force`')
    assert 'NOT saved: that took' in Simulated(pair.b.sim)(*words, '-y')
    assert max(pair.b.sim.past().transactions) == complete


def test_a_late_failure_does_not_refuse_the_next_takeover(pair: Pair) -> None:
    overtake(pair)
    pair.host.__class__ = DiskFull
    pair.b.ask(TAKEOVER)
    pair.host.rounds(1)
    here = pair.host.follower._report()[1]
    assert 'the disk is full' in str(pair.b.ask(TAKEOVER)[1])
    pair.host.follower._save_hidden(here)
    assert 'are being saved' in str(pair.b.ask(TAKEOVER)[1])


def test_policies_that_are_set_in_a_drill_remove_nothing_of_it(pair: Pair) -> None:
    pair.b.order(STOP)
    pair.write(1, site=pair.b)
    pair.b.order(SetPolicy('keep-history', 0))
    pair.b.order(SetPolicy('collect-every', 1))
    pair.run_for(200)
    assert pair.table().packed == pair.first
    assert 'is in a drill' in pair.b.sim.primary().serving.collecting.status().text
