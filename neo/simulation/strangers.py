"""Misbehaving peers ("liars") next to the honest ones of a simulated cluster.

Some never identify themselves.  Others identify as clients or operators, and send anything that
those may send: transactions with small errors, mutated network traffic, unsolicited answers and
malformed bytes.

A legitimate action is not an attack, however harmful.  So liars write only to oids that the master
gave them, and do not exhaust ids.  They hold other clients' locks and ttids only while those
clients expect failures, and send no command that changes the cluster.
"""
from __future__ import annotations

from collections import Counter
from collections.abc import Callable
from random import Random
from typing import Any

from ..cluster.placement import Placement
from ..protocol import codec
from ..protocol.checksum import checksum
from ..protocol.declare import BY_CODE
from ..protocol.errors import ProtocolError
from ..protocol.packets import (Abort, AddStorages, AdoptFacts, AdoptPolicies, BeginRefresh,
                                BeginRestore, ChangeMasters, Check, Conflict, Drill, DropStorage,
                                Error, Finalize, Finish, ForceStart, ForgetBucket, GaveWay, GiveWay,
                                Identify, KillNode, Lock, MarkPlaceholders, MasterListKnown,
                                MastersKnown, MayBeAhead, OrderPack, Ping, RelaySite,
                                ReportTakeover, Reserve, ResumePolicies, Retire, RetireHolder,
                                SetBlobStore, SetClusterState, SetDeletion, SetPackGc,
                                SetPackMetadata, SetPolicy, SetPrimary, SetReplicas, Store,
                                TableChanged, TableTaken, TakeOids, TakeTtids, TakeTurn, Truncate,
                                Tweak, Unlock, UnmarkStaging, Vote, WhatBecameOf)
from ..protocol.types import (CHUNKS, MAX_OID, MAX_TID, MOST_OIDS_AHEAD, Ballot, ClusterState,
                              Encoding, Metadata, NodeKind, Record)
from ..protocol.versions import OLDEST, VERSIONS, preamble
from .mutations import Mutations, Seen
from .network import FIN, OPENED, End
from .world import Machine

MASTER, STORAGE, ADMIN, CLIENT, CTL = NodeKind
KINDS = {'M': MASTER, 'S': STORAGE, 'A': ADMIN}
PAUSE = .02                     # seconds between two bursts of a liar, on average
BURST = 30                      # messages, at most
MORE = 3                        # connections of a liar, beside one to each storage
LIFE = 3.0                      # seconds of one, on average
NEAR = 1 << 32                  # tids: a minute
OVERHEARD = .05                 # share of network packets that are sampled
REFUSED, DROPPED, ANSWERED, SENT = 'refused', 'dropped', 'answered', 'sent'


def packets_for(sender: int, receiver: int) -> list[Any]:
    return [kind for code, kind in sorted(BY_CODE.items())
            if (sender, receiver) in kind.routes and kind not in (Error, Identify)]


ROUTES = {(sender, receiver): packets_for(sender, receiver)
          for sender in (CLIENT, ADMIN, CTL) for receiver in KINDS.values()}
ANYTHING = [kind for _, kind in sorted(BY_CODE.items())]


class Strangers:
    """The liars of a Simulation, active between `begin` and `end`.  `counts` maps (kind of node,
    its phase, outcome) to the number of their messages."""

    def __init__(self, sim: Any, rnd: Random, count: int = 3) -> None:
        self.sim, self.rnd = sim, rnd
        self.world = sim.world
        self.seen = Seen(rnd)
        self.mutations = Mutations(rnd, self.seen)
        self.oids: set[int] = set()         # that were given to them, chunks not included
        self.ttids: set[int] = set()
        self.tids: set[int] = set()         # of what they have committed …
        self._imposed: dict[int, list[int]] = {}    # … as they wanted them: ttid -> tids
        self._locked: dict[int, list[int]] = {}     # the same, and may still be dropped
        self.last_oid = self.last_tid = 0   # the last that they have seen
        self.counts: Counter[tuple[str, str, str]] = Counter()
        self.active = False
        self.daring = False             # others may have to try again because of them
        self.liars = [Liar(self, 'L%d' % (i + 1)) for i in range(count)]

    def begin(self) -> None:
        self.active = True
        self.world.on_send = self._overhear
        for liar in self.liars:
            liar.go_on()

    def end(self) -> None:
        self.active = False
        self.leave()

    def leave(self) -> None:
        """Disconnect all liars; they reconnect while they are active."""
        for liar in self.liars:
            for line in list(liar.lines.values()):
                line.close()

    def wants(self, packet: Finish) -> None:
        if packet.ttid in self.ttids:
            self._imposed.setdefault(packet.ttid, []).extend([imposed.tid
                                                              for imposed in packet.imposed])

    def _overhear(self, process: Any, packet: Any) -> None:
        if type(packet) is Lock and packet.ttid in self.ttids:
            self._locked[packet.ttid] = [packet.tid, *[
                tid for tid in self._imposed.get(packet.ttid, ())
                if packet.first <= tid <= packet.tid]]
        elif type(packet) is Unlock:
            self.tids.update(self._locked.pop(packet.ttid, ()))
        if self.rnd.random() < OVERHEARD:
            data = codec.encode(packet)             # as the receiver would see it
            self.seen.take(codec.decode(data[codec.HEADER_SIZE:])[0])

    # -- what oracles of honest clients have to leave out -----------------------------------------
    def left_out_of(self, content: Any, tids: set[int]) -> Any:
        """Return an engine's `(transactions, records)` for a partition without the liars' own,
        whose tids are added to `tids`."""
        transactions, records = content
        tids.update(self.tids, [txn[0] for txn in transactions if txn[1] in self.ttids],
                    [record[1] for record in records if record[0] % CHUNKS in self.oids])
        return ([txn for txn in transactions if txn[1] not in self.ttids],
                [record for record in records if record[0] % CHUNKS not in self.oids])


class Line:
    """One connection of a liar, with what it pretends to be there."""

    def __init__(self, liar: Liar, end: End) -> None:
        self.liar, self.end = liar, end
        self.name = end.peer_machine.name
        self.receiver = KINDS[self.name[0]]
        self.kind: NodeKind | None = None   # the kind that it claims
        self.id = ''                        # of the node there, once that has accepted it
        self.answer: Any = None             # to Identify
        self.asked: dict[int, str] = {}     # request id -> phase in which it was sent
        self._last_request = 0
        self._phase = ''

    def send(self, packet: Any, request_id: int | None = None) -> None:
        if request_id is None:
            request_id = 0
            if hasattr(packet, 'Answer'):
                self._last_request = request_id = self._last_request + 1
        self._count(SENT)
        if type(packet) is Finish:
            self.liar.strangers.wants(packet)
        if request_id and not packet.is_answer:
            self.asked[request_id] = self._phase
        try:
            self.end.write(codec.encode(packet, request_id, self.end.decoder.version))
        except codec.TooLarge:
            pass

    def write(self, data: bytes) -> None:
        self._count(SENT)
        self.end.write(data)

    def _count(self, what: str, phase: str | None = None) -> None:
        node = self.liar.strangers.world.node(self.name)
        if phase is None:
            phase = self._phase = 'gone' if node is None else ClusterState(node.phase).name
        self.liar.strangers.counts[self.receiver.name, phase, what] += 1

    def heard(self, packet: Any, request_id: int) -> None:
        phase = self.asked.pop(request_id, None)
        if type(packet) is Error:
            if phase is not None:
                self._count(REFUSED, phase)
            elif not request_id:
                self._count(DROPPED, self._phase)
        elif phase is not None:
            self._count(ANSWERED, phase)

    def close(self) -> None:
        if self.liar.lines.pop(self.end.connection, None) is not None:
            self.end.close()
            self.end.network.forget(self.end)


class Liar:

    lies = True
    dead = False

    def __init__(self, strangers: Strangers, name: str) -> None:
        self.strangers = strangers
        self.sim, self.rnd = strangers.sim, strangers.rnd
        self.label = name
        self.versions = VERSIONS if self.rnd.random() < .8 else (OLDEST, OLDEST)
        self.machine = Machine(name, None, None, permanent=False)
        self.machine.process = self
        self.lines: dict[int, Line] = {}
        self._last_connection = 0
        self.table: Any = None
        self.oids: list[int] = []           # its own
        self.ttids: list[int] = []          # its own, most of them not used yet
        self.serials: dict[int, int] = {}   # oid -> the tid that it knows
        self.writing: dict[int, list[int]] = {}     # ttid in finish -> oids

    # -- as the network sees it -------------------------------------------------------------------
    def new_connection(self, end: End) -> int:
        self._last_connection += 1
        return self._last_connection

    def connect_failed(self, address: Any, reason: str) -> None:
        pass

    def receive(self, end: End, chunk: Any) -> None:
        if chunk is OPENED:
            end.opened = True
            if not self.strangers.active:
                end.close()
                end.network.forget(end)
                return
            line = self.lines[end.connection] = Line(self, end)
            self._after(self.rnd.expovariate(1 / LIFE) * (5 if line.receiver == MASTER else 1),
                        line.close)
            end.write(preamble(self.versions))
            self._introduce(line)
            return
        known = self.lines.get(end.connection)
        if known is None:
            return
        if chunk is FIN:
            known.close()
            return
        end.decoder.feed(chunk)
        try:
            for packet, request_id in end.decoder.packets():
                known.heard(packet, request_id)
                self._learn(known, packet, request_id)
        except ProtocolError as error:
            self.strangers.world.violation('%s is sent what is no packet: %s' % (
                self.label, error))

    def _after(self, seconds: float, function: Callable[..., Any], *arguments: Any) -> None:
        self.strangers.world.scheduler.after(seconds, function, *arguments)

    # -- who it says it is ------------------------------------------------------------------------
    def _introduce(self, line: Line) -> None:
        rnd, master = self.rnd, self._master()
        if rnd.random() < .1:
            return                          # it never says that
        kinds = {MASTER: [CLIENT] * 9 + [ADMIN], STORAGE: [CLIENT], ADMIN: [CTL]}[line.receiver]
        kind = line.kind = rnd.choice(kinds)
        id = cluster_id = history = None
        term = 0
        if line.receiver == STORAGE:
            if master is None:
                return
            answer = master.answer
            id, cluster_id, history, term = (
                answer.your_id, answer.cluster_id, answer.history, answer.term)
        packet = Identify(kind, id, rnd.randbytes(16), 'simulated', cluster_id, history, term,
                          self.label, None, 1_750_000_000.0, '', '')
        if rnd.random() < .1:
            packet = self.strangers.mutations.mutated(packet)
            # Otherwise it could impersonate any node: storages do not know the ids yet.
            packet.kind, packet.id = kind, id
        line.send(packet)

    def _master(self) -> Line | None:
        return next((line for line in self.lines.values() if line.receiver == MASTER
                     and line.answer is not None and line.kind == CLIENT), None)

    def _is_new(self) -> None:
        """Start over: the master knows it by a new id, and has forgotten its allocations."""
        self.ttids = []
        for line in list(self.lines.values()):
            if line.receiver == STORAGE:
                line.close()

    def _learn(self, line: Line, packet: Any, request_id: int) -> None:
        strangers, kind = self.strangers, type(packet)
        if kind is Identify.Answer:
            line.answer, line.id = packet, packet.id
            if line.receiver == MASTER and line.kind == CLIENT:
                self._is_new()
            strangers.last_tid = max(strangers.last_tid, packet.last_tid)
        elif kind is TableChanged:
            self.table = packet.table
            if self.rnd.random() < .7:
                line.send(TableTaken(packet.table[:2]))
        elif kind is TakeOids.Answer:
            oids = range(packet.first, packet.first + packet.count)
            strangers.oids.update(oids)
            strangers.last_oid = max(strangers.last_oid, oids[-1])
            self.oids = [*self.oids, *oids][-50:]
        elif kind is TakeTtids.Answer:
            ttids = range(packet.first, packet.first + packet.count * packet.width)
            strangers.ttids.update(ttids)
            # One of each transaction's ttids, in varying partitions.
            self.ttids = [*self.ttids, *[first + place % packet.width for place, first in enumerate(
                ttids[::packet.width])]][-50:]
        elif kind is Finish.Answer:
            strangers.last_tid = max(strangers.last_tid, packet.tid)
            self.serials.update(dict.fromkeys(self.writing.pop(packet.ttid, ()), packet.tid))
        elif kind is Conflict:
            self.serials.update(packet.conflicts)
        elif kind is GiveWay:
            if self.rnd.random() < .7:
                line.send(GaveWay(packet.ttid, self.rnd.choice([1, 1, 2, 0])))
        elif kind is Ping:
            line.send(Ping.Answer(), request_id)
        elif request_id and not packet.is_answer and kind is not Error:
            if self.rnd.random() < .8:      # an answer, whether it is true or not
                line.send(strangers.mutations.packet(kind.Answer), request_id)

    # -- what it does -----------------------------------------------------------------------------
    def go_on(self) -> None:
        if self.strangers.active:
            self._act()
            self._after(self.rnd.expovariate(1 / PAUSE), self.go_on)

    def _act(self) -> None:
        rnd = self.rnd
        if self._master() is None and rnd.random() < .3:
            self._call(rnd.choice(self.sim.master_names))
        elif len(self.lines) < len(self.sim.storage_names) + MORE and rnd.random() < .5:
            called = {line.name for line in self.lines.values()}
            missing = [name for name in self.sim.storage_names if name not in called]
            self._call(rnd.choice(missing if missing and rnd.random() < .8 else [
                *self.sim.master_names, *self.sim.storage_names, 'A1']))
        lines = list(self.lines.values())
        if not lines:
            return
        for _ in range(rnd.randint(1, BURST)):
            line = rnd.choice(lines)
            if line.answer is None:
                if rnd.random() < .05:
                    self._disturb(line)
            elif rnd.random() < .01:
                self._disturb(line)
            elif rnd.random() < .3:
                self._commit()
            else:
                self._say(line)

    def _call(self, name: str) -> None:
        self.strangers.world.network.connect(self, self.strangers.world.machines[name].address)

    def _disturb(self, line: Line) -> None:
        """Send something that gets the connection closed."""
        rnd, mutations = self.rnd, self.strangers.mutations
        kind = rnd.randrange(6)
        packet = self._decent(mutations.packet(rnd.choice(ANYTHING)))
        if kind == 0 or packet is None:
            line.write(rnd.randbytes(rnd.randint(1, 200)))
        elif kind == 1:
            line.write((1 << rnd.randrange(32)).to_bytes(4, 'big') + rnd.randbytes(20))
        elif kind == 2:
            data = bytearray(codec.encode(packet, rnd.randrange(3)))
            data[rnd.randrange(4, len(data))] = rnd.randrange(256)
            # The result may be another valid packet, which must be harmless too.
            try:
                changed, request_id = codec.decode(bytes(data[codec.HEADER_SIZE:]))
            except ProtocolError:
                line.write(bytes(data))
            else:
                if self._decent(changed) is not None:
                    line.send(changed, request_id)
        elif packet.is_answer or type(packet) is Error:
            line.send(packet, rnd.choice([0, 1, 2, 77, 1 << 62]))
        else:
            line.send(packet, rnd.choice([None, 0, 1]))

    def _say(self, line: Line) -> None:
        """Send a packet that this kind of node may send, with arbitrary values."""
        rnd, mutations = self.rnd, self.strangers.mutations
        assert line.kind is not None
        if line.receiver == MASTER and line.kind == CLIENT and len(self.oids) < 20:
            line.send(rnd.choice([TakeOids, TakeTtids])(rnd.randint(1, 20)))
            return
        packets = [kind for kind in ROUTES[line.kind, line.receiver] if not kind.is_answer]
        packet = mutations.packet(rnd.choice(packets))
        self._make_plausible(line, packet)
        decent = self._decent(packet)
        if decent is not None:
            line.send(decent)

    def _make_plausible(self, line: Line, packet: Any) -> None:
        """Usually make some fields valid, so that the others are examined."""
        rnd, fields = self.rnd, packet.fields
        if 'rows' in fields and self.table is not None and rnd.random() < .7:
            here = [partition for partition, cells in enumerate(self.table.rows)
                    if any(cell.storage == line.id for cell in cells)]
            if line.receiver == STORAGE:
                packet.rows = tuple(rnd.sample(here, rnd.randint(0, len(here))))
        if 'ttid' in fields and self.ttids and rnd.random() < (
                .1 if type(packet) is WhatBecameOf else .6):        # that ends it
            packet.ttid = rnd.choice(self.ttids)
        for name in 'before', 'stop':
            if name in fields and rnd.random() < .5:
                setattr(packet, name, self.strangers.last_tid + 1)

    # -- transactions -----------------------------------------------------------------------------
    def _commit(self) -> None:
        """Commit a transaction of its own, possibly with an error."""
        rnd, master, table = self.rnd, self._master(), self.table
        if master is None or table is None or not self.oids or not self.ttids:
            return
        ttid = self.ttids.pop(rnd.randrange(len(self.ttids)))
        oids = [oid + CHUNKS * (rnd.random() < .1)
                for oid in rnd.sample(self.oids, min(len(self.oids), rnd.randint(1, 4)))]
        placement = Placement(len(table.rows), table.run)
        storages = {line.id: line for line in self.lines.values()
                    if line.receiver == STORAGE and line.answer is not None}
        steps: list[tuple[Line, Any]] = []
        voted = []
        for id, line in storages.items():
            partitions = {partition for partition, cells in enumerate(table.rows)
                    if any(cell.storage == id for cell in cells)}
            records = tuple(self._record(oid, ttid) for oid in placement.within(oids, partitions))
            described = (Metadata(None, ' ', b'liar', b'', b'', tuple(oids)),
                         ) if placement.of_tid(ttid) in partitions else ()
            if records and rnd.random() < .5:
                steps.append((line, Store(ttid, records, ())))
                records = ()
            held = tuple(placement.within(oids, partitions))
            if held or described:
                steps.append((line, Vote(ttid, records, (), held, described)))
                voted.append(Ballot(id, line.answer.session))
        self.writing[ttid] = oids
        finish = master, Finish(ttid, table[:2], tuple(oids), (), tuple(voted), ())
        wrong = rnd.random() < .6
        if wrong:
            steps = self._spoilt(steps)
        for line, packet in steps:
            line.send(packet)
        for line, packet in self._spoilt([finish]) if wrong else [finish]:
            self._after(rnd.uniform(.005, .05), self._finish, line, packet)

    def _record(self, oid: int, ttid: int) -> Any:
        data = b'%d of %d' % (oid, ttid)
        return Record(oid, self.serials.get(oid, 0), None,
                      Encoding.CHUNK if oid >= CHUNKS else Encoding.PLAIN, checksum(data), data,
                      None)

    def _finish(self, line: Line, packet: Any) -> None:
        if line.end.connection in self.lines:
            line.send(packet)

    def _spoilt(self, steps: list[tuple[Line, Any]]) -> list[tuple[Line, Any]]:
        """Drop, duplicate, reorder or mutate one packet, or abort the transaction."""
        rnd = self.rnd
        if not steps:
            return steps
        place = rnd.randrange(len(steps))
        line, packet = steps[place]
        change = rnd.randrange(8)
        if change == 0:
            del steps[place]
        elif change == 1:
            steps.insert(place, steps[place])
        elif change == 2:
            steps.reverse()
        elif change == 3 and line.receiver == STORAGE:
            steps.insert(rnd.randint(0, len(steps)), (line, Abort((packet.ttid,))))
        elif change == 4 and line.receiver == STORAGE:
            steps.insert(rnd.randint(0, len(steps)), (line, GaveWay(packet.ttid, 1)))
        else:
            mutated = self._decent(self.strangers.mutations.mutated(packet))
            if mutated is not None:
                steps[place] = line, mutated
        return steps

    # -- what is no lie, and harms others all the same --------------------------------------------
    def _decent(self, packet: Any) -> Any:
        """Return the packet without its legitimately harmful parts, or None if nothing remains."""
        kind = type(packet)
        if kind in (Store, Vote):
            # A wrong checksum would make its partitions look corrupt to the operator, if only
            # there.
            packet.records = tuple(record._replace(
                oid=self._own(record.oid), tid=self._near(record.tid),
                checksum=checksum(record.data)) for record in packet.records)
            if not self.strangers.daring:
                # The owner of that ttid, or a writer of these objects, would be blocked for a
                # while.
                packet.checks = tuple(check._replace(oid=self._own(check.oid))
                                      for check in packet.checks)
                if packet.ttid not in self.strangers.ttids:
                    packet.ttid = self.rnd.choice(self.ttids or [0])
            if kind is Vote:
                packet.transactions = tuple(txn._replace(tid=self._near(txn.tid))
                                            for txn in packet.transactions)
        elif kind is Reserve and not self.strangers.daring:
            packet.written = tuple(map(self._own, packet.written))
            packet.checked = tuple(map(self._own, packet.checked))
        elif kind is Finish:
            packet.oids = self._given(packet.oids)
            packet.imposed = tuple(txn._replace(tid=self._near(txn.tid), oids=self._given(txn.oids))
                                   for txn in packet.imposed)
        elif kind in (Drill, Finalize):
            packet.dry_run = True
        elif kind is SetPackGc:
            packet.collects = True
        elif kind is OrderPack:
            packet.tid = min(packet.tid, 1) if packet.tid <= self.strangers.last_tid else packet.tid
            packet.collected = min(packet.collected, 1)
        elif kind in (ForceStart, Truncate, MayBeAhead, AdoptFacts, SetPolicy, SetPackMetadata):
            return None
        elif kind in (AdoptPolicies, MarkPlaceholders, RelaySite, ReportTakeover):
            return None
        elif kind in (BeginRefresh, BeginRestore, TakeTurn, UnmarkStaging):
            return None
        elif kind is SetDeletion:
            packet.grace = None
        elif kind in (SetBlobStore, ForgetBucket, RetireHolder, ResumePolicies):
            packet.dry_run = True
        elif kind is SetClusterState and packet.state in (
                ClusterState.RUNNING, ClusterState.STOPPING):
            return None
        elif kind is Tweak:
            packet.dry_run = True
        elif kind is SetReplicas:
            packet.replicas = max(packet.replicas, 16)
        elif kind is SetPrimary:
            packet.master, packet.leads = 'M9999', True
        elif kind in (DropStorage, KillNode):
            packet.node += '99'[:12 - len(packet.node)]
            if len(packet.node) < 4:
                return None
        elif kind in (AddStorages, Retire):
            packet.nodes = ('S9999', *packet.nodes)
        elif kind is Check:
            packet.rows = tuple(entry._replace(reference=None) for entry in packet.rows)
        elif kind in (Identify, MastersKnown, ChangeMasters, MasterListKnown):
            return None
        return packet

    def _own(self, oid: int) -> int:
        """Return an id that no honest client uses, or that no client may use."""
        if oid % CHUNKS in self.strangers.oids or oid % CHUNKS > MOST_OIDS_AHEAD:
            return oid
        return self.rnd.choice(self.oids) if self.oids else MAX_OID + 1

    def _given(self, oids: tuple[int, ...]) -> tuple[int, ...]:
        """Replace oids that would leave fewer for other clients."""
        return tuple(oid if not self.strangers.last_oid < oid % CHUNKS <= MOST_OIDS_AHEAD
                     else self._own(oid) for oid in oids)

    def _near(self, tid: int | None) -> int | None:
        """Replace a tid that is so far ahead that it would use up tids."""
        last = self.strangers.last_tid
        if tid is None or tid <= last + NEAR or tid > MAX_TID:
            return tid
        return last + 1 + tid % NEAR
