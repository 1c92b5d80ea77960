"""Interrupt a procedure of the primary before its n-th step, for every n.

A step is one answer of one peer or, when no answer is owed, the next action of the procedure's
script.  An event is a generator: it causes an obstacle, yields, and removes the obstacle.  It
yields FOREVER if the obstacle stays, and returns without yielding if it comes too late to be one.
The procedure must not take its irreversible decision while the obstacle lasts, and must afterwards.
"""
from collections.abc import Callable, Iterator
from itertools import count
from typing import Any

from neo.protocol import packets
from neo.protocol.limits import AMOUNTS, CollectLimits, HoldLimits, PackCadence
from neo.protocol.types import MAX_TID, Claim, ClusterState, HoldKind, NodeKind, Site

from .conversation import Conversation, Party, begin, finish, grant

Steps = Iterator[str | None]
Event = Callable[[Any], Steps]

FOREVER = 'forever'
OTHER_SITE = b'o' * 16
RESUME_SECONDS = 100
SHORT_WAITS = AMOUNTS._replace(packs=PackCadence(shortest=2), holds=HoldLimits(reconnect=10),
                               collect=CollectLimits(import_pause=10))
MEMBERSHIP = packets.RequestTerm, packets.WriteTable, packets.Settle


class Procedure:
    """A cluster with three copies of two partitions, and the transactions `first` and `last`."""

    seconds = 4                 # that an obstacle lasts: longer than the procedure takes
    copies = 3

    def __init__(self) -> None:
        self.talk = Conversation(autostart=self.copies, replicas=self.copies - 1, partitions=2,
                                 amounts=SHORT_WAITS)
        self.tables = self.talk.node.tables
        self.withheld: set[tuple[Party, type]] = set()      # these packets are not answered yet
        self.snapshots: dict[Party, int] = {}
        self.storages = [self.connect_storage('disk%d' % number)
                         for number in range(1, self.copies + 1)]
        self.answer_all()
        self.admin, self.client = self.talk.admin(), self.talk.client()
        self.first, self.last = self.commit(), self.commit()
        self._script = self.script()

    def script(self) -> Steps:
        """Start the procedure and let time pass, yielding after each action."""
        raise NotImplementedError

    def is_decided(self) -> bool:
        raise NotImplementedError

    def step(self) -> None:
        if not self._answer_one():
            next(self._script)

    def decides_within(self, seconds: float) -> bool:
        end = self.talk.now + seconds
        while not self.is_decided() and self.talk.now < end and self.talk.exit is None:
            self.step()
        return self.is_decided()

    def tick(self) -> None:
        """Fire the next timer, or let a second pass."""
        timer = self.talk.next_timer()
        if timer is None or timer[0] > self.talk.now + 1:
            self.talk.now += 1
        else:
            self.talk.now = max(self.talk.now, timer[0])
            self.talk.fire(timer[1])

    def ticks(self) -> Steps:
        while True:
            self.tick()
            yield None

    def connect_storage(self, name: str, **claims: Any) -> Party:
        address = '10.0.0.1', 20000 + len(self.talk.parties)
        return self.talk.storage(name=name, address=address, **claims)

    def reconnect(self, index: int, **claims: Any) -> Party:
        previous, master = self.storages[index], self.talk.node
        self.storages[index] = self.connect_storage(
            master.members.known[previous.id].name, identity=previous.identity, id=previous.id,
            cluster_id=master.cluster.id, history=master.cluster.history, term=1, **claims)
        return self.storages[index]

    def commit(self) -> int:
        finish(self.client, begin(self.client), self.storages, oids=(0, 1))
        self.answer_all()
        return self.client.take(packets.Finish.Answer)[0].tid

    def has_old_table(self, client: Party, is_new: Callable[[Any], Any]) -> bool:
        """Return whether a client may still use a table for which `is_new` is false."""
        return not is_new(self.tables.in_force) or client.hears(packets.TableChanged)

    def withhold(self, kind: type, *peers: Party) -> Steps:
        withheld = {(peer, kind) for peer in peers}
        self.withheld |= withheld
        yield None
        self.withheld -= withheld

    def answer_all(self, *kinds: type) -> None:
        while self._answer_one(*kinds):
            pass

    def _answer_one(self, *kinds: type) -> bool:
        peers = [peer for peer in self.talk.parties.values() if peer.open]
        for peer in peers:
            for packet, request_id in list(peer.heard):
                kind = type(packet)
                if (peer, kind) in self.withheld or kinds and kind not in kinds:
                    continue
                if kind is packets.RequestTerm:
                    grant(peer)
                    return True
                if (answer := self.answer_to(peer, packet)) is not None:
                    peer.take(kind)
                    peer.say(answer, request_id)
                    return True
                if not request_id and kind is not packets.StopCollecting:
                    peer.take(kind)
        return False

    def answer_to(self, peer: Party, packet: Any) -> Any:
        """Return what a healthy peer sends after this packet, or None."""
        match type(packet):
            case packets.Ping:
                return packet.Answer()
            case packets.WriteTable:
                return packet.Answer(packet.table[:2])
            case packets.Settle:
                return packet.Answer(0)
            case packets.ReserveOids:
                return packet.Answer(packet.mark)
            case packets.Lock:
                return packet.Answer(packet.ttid)
            case packets.FindLast:
                return packet.Answer(packet.upto)
            case packets.MeasureGrowth:
                return packet.Answer(packet.upto, 0, 0)
            case packets.OldestSnapshot:
                return packet.Answer(self.snapshots.get(peer, MAX_TID), 0)
            case packets.Digest:
                return packet.Answer(b'e' * 16, 1, False, packet.stop)
            case packets.DigestRows:
                return packet.Answer((), (), packet.stop, 0, 0, 300)
            case packets.Fill:
                return packets.Filled(packet.rows, packet.upto)
            case packets.TableChanged if peer.kind == NodeKind.CLIENT:
                return packets.TableTaken(packet.table[:2])
            case packets.TableInForce if (table := self.tables.in_force) and table.last_pack.tid:
                return packets.PackProgress(table.last_pack, 1000, 0)
        return None


def interrupt_each_step(create: Callable[[], Procedure], event: Event) -> None:
    interruptions = 0
    for steps in count():
        procedure = create()
        deadline = procedure.talk.now + procedure.seconds
        for _ in range(steps):
            procedure.step()
        assert procedure.talk.now < deadline, 'no decision even without an obstacle'
        if procedure.is_decided():
            break
        interruptions += _interrupt(procedure, event(procedure), 'after %d steps' % steps)
    assert interruptions, 'the event always came too late'


def _interrupt(procedure: Procedure, obstacle: Steps, where: str) -> bool:
    """Check the procedure against an obstacle.  Return False if that came too late."""
    try:
        duration = next(obstacle)
    except StopIteration:
        return False
    assert not procedure.decides_within(procedure.seconds), 'not stopped ' + where
    if duration != FOREVER:
        next(obstacle, None)
        assert procedure.decides_within(RESUME_SECONDS), 'not resumed ' + where
    return True


# -- events that stop several procedures ----------------------------------------------------------
def term_ends(procedure: Procedure) -> Steps:
    procedure.talk.node.step_down('another master leads')
    procedure.talk.act()
    yield FOREVER


def cluster_stops(procedure: Procedure) -> Steps:
    procedure.admin.say(packets.SetClusterState(ClusterState.STOPPING))
    yield FOREVER


def table_is_pending(procedure: Procedure) -> Steps:
    procedure.admin.say(packets.SetPolicy('check-every', 30 * 86400))
    yield from procedure.withhold(packets.WriteTable, *procedure.storages)


def other_site_takes_over(procedure: Procedure) -> Steps:
    site = Site(1, b'p' * 16, False, int(procedure.talk.now), None)
    claim = Claim('other', OTHER_SITE, procedure.talk.node.cluster.id, site)
    procedure.client.say(packets.ReportTakeover(claim))
    yield FOREVER


def import_begins(procedure: Procedure) -> Steps:
    procedure.client.say(packets.HoldHistory(HoldKind.IMPORT, 0, 0))
    yield None
    procedure.client.say(packets.HoldHistory(HoldKind.IMPORT, None, 0))


def restore_begins(procedure: Procedure) -> Steps:
    procedure.client.say(packets.AdoptFacts(0, 0, 0, True))
    if not procedure.client.hears(packets.Error):
        yield FOREVER
