"""Takeovers, drills and holds when something changes between two of their steps."""
# ruff: noqa: F811
from typing import Any

from neo.client.blobs.record import wrap
from neo.cluster.ids import standby_key, tid_text
from neo.master.serving.sites.hidden import PAUSE
from neo.protocol.limits import SITE_FRESH
from neo.protocol.packets import DescribeSite, Drill, RelaySite, SetPolicy, Truncate
from neo.protocol.types import CHUNKS, HoldKind, Upstream
from neo.simulation.inventory import Thread, record_of
from neo.standby.packs import AwaitedPack

from ..advice.following import Simulated
from .by_hand import ByHand
from .test_lagging_standby import TAKEOVER, Pair, pair  # noqa: F401

DRILL, END_DRILL = Drill(False, False), Drill(True, False)


def test_a_packed_blob_without_its_chunk_is_hidden(pair: Pair) -> None:
    """The storage of a chunk may finish a pack before that of its blob."""
    def write_blob() -> Thread:
        client = pair.a.client
        transaction = yield client.begin()
        client.store(transaction, wrap(record_of(4, 0, b'data'), 1, 1, [CHUNKS]))
        yield client.vote(transaction, (' ', b'', b'', b''))
        pair.serials[4] = yield client.finish(transaction)
    pair.a.sim.wait(pair.a.do(write_blob()))
    pair.pack(pair.write(1))
    assert pair.copy(pair.serials[4]) == pair.first


def test_an_incomplete_batch_awaits_the_latest_pack(pair: Pair) -> None:
    incomplete, packed = pair.write(1), pair.write(1)
    pair.pack(packed)
    awaited = AwaitedPack()
    awaited.copied(pair.host.states()[1], incomplete, is_complete=False)
    assert not awaited.is_reached(incomplete) and awaited.is_reached(packed)


def test_what_is_copied_after_an_abandoned_takeover_is_saved_too(pair: Pair) -> None:
    hidden = [pair.write(2), pair.write(2)]
    pair.pack(pair.write(2))
    for tid in hidden:
        assert pair.copy(tid) == pair.first
        assert 'are being saved' in str(pair.b.ask(TAKEOVER)[1])
        pair.host.rounds(1)
        pair.run_for(PAUSE)
    assert 'removed, and saved' in pair.b.order(TAKEOVER)
    assert pair.host.kept[-1] == (pair.first, hidden[-1])


def test_a_takeover_says_what_a_truncated_drill_lacks(pair: Pair) -> None:
    neoctl = Simulated(pair.b.sim)
    neoctl('drill')
    neoctl('truncate', '%#018x' % pair.serials[1])
    assert 'has committed after ' + tid_text(pair.serials[1]) in neoctl('takeover', '--force', '-n')


def test_a_report_from_before_a_drill_does_not_make_it_a_failover(pair: Pair) -> None:
    here, _ = pair.host.states()
    report = pair.host.there.ask(DescribeSite())[0].report
    outdated = report._replace(upstream=Upstream('b', here.cluster_id, here.history, None, None))
    pair.b.order(DRILL)
    pair.run_for(2)
    pair.host.here.ask(RelaySite(outdated, ''))
    assert 'this cluster is in a drill' in Simulated(pair.b.sim).problems()


def test_the_warning_ends_when_the_site_in_a_drill_is_replaced(pair: Pair) -> None:
    pair.b.order(DRILL)
    pair.run_for(2)
    report = pair.host.here.ask(DescribeSite())[0].report
    pair.host.there.ask(RelaySite(report, ''))
    assert 'is in a drill' in Simulated(pair.a.sim).problems()
    pair.run_for(SITE_FRESH + 1)
    pair.host.there.ask(RelaySite(report._replace(cluster_id=bytes(16), upstream=None), ''))
    assert 'drill' not in Simulated(pair.a.sim).problems()


def test_a_drill_stays_if_the_upstream_is_truncated_during_the_rescue(pair: Pair) -> None:
    class Truncating(ByHand):

        def keep(self, after: int, last: int) -> str:
            pair.a.order(Truncate(pair.serials[1]))
            return super().keep(after, last)
    pair.b.order(DRILL)
    own = pair.write(2, site=pair.b)
    pair.host.__class__ = Truncating
    pair.host.rounds(2)
    pair.b.send_command(END_DRILL)
    pair.run_for(.5)
    pair.host.rounds(1)
    assert 'has changed meanwhile' in pair.host.said[-1]
    assert pair.host.states()[0].last == own


def promote(pair: Pair, command: Any) -> tuple[Any, int]:
    """Return the waits of site b, and a transaction that only it has."""
    pair.a.order(SetPolicy('keep-history', 3600))
    pair.host.rounds(2)
    pair.b.order(command)
    own = pair.write(1, site=pair.b)
    return pair.b.sim.primary().serving.standby_waits, own


def test_a_collection_in_a_drill_waits_for_the_upstream(pair: Pair) -> None:
    waits, own = promote(pair, DRILL)
    assert waits.lacking(own) and not waits.lacking(pair.first)


def test_a_collection_waits_for_the_former_upstream_once_that_follows(pair: Pair) -> None:
    def report() -> Thread:
        yield pair.b.client.hold_history(HoldKind.STANDBY, pair.first, key)
    key = standby_key(pair.host.states()[1].cluster_id)
    waits, own = promote(pair, TAKEOVER)
    assert not waits.lacking(own)
    pair.b.sim.wait(pair.b.do(report()))
    assert waits.lacking(own)


def test_a_new_backup_of_a_standby_holds_the_upstream_in_the_next_round(pair: Pair) -> None:
    def back_up(tid: int) -> Thread:
        yield pair.b.client.hold_history(HoldKind.BACKUP, tid)
    for tid in pair.serials[2], pair.serials[1]:
        pair.b.sim.wait(pair.b.do(back_up(tid)))
        pair.host.rounds(1)
        assert pair.a.sim.primary().serving.holds.for_copies() == tid


def test_a_site_in_a_drill_counts_as_in_use(pair: Pair) -> None:
    pair.b.order(DRILL)
    pair.run_for(10)
    ByHand(pair.a, pair.b).rounds(2)
    assert 'heard from 0 s ago' in Simulated(pair.a.sim).refused('retire', pair.host.here.name)
