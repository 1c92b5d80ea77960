"""A storage with rows that are out of date, and another one that it copies them from."""
from typing import Any

from neo.cluster.nodes import events
from neo.cluster.placement import Placement
from neo.protocol.packets import (ClusterStateChanged, Error, Fill, Filled, FindMissing, Identify,
                                  ListRecords, ListTombstones, ListTransactions, NodesChanged,
                                  RequestTerm, RowsTold, Settle, TableInForce, WriteTable)
from neo.protocol.types import (NO_PACK, Cell, CellState, ClusterState, ErrorCode, Member, NodeInfo,
                                NodeKind, NodeState, OidRange, RecordPosition, RowTid, Table,
                                TableKey, TombstoneSegment)
from neo.simulation.engine.memory import MemoryEngine
from neo.storage.engine.columns import split
from neo.storage.engine.interface import BrokenData
from neo.storage.replication.replicator import FILL

from ..engine import samples
from .script import CANDIDATE, CLUSTER_ID, HISTORY, PARTITIONS, Script, metadata

UP, OUT = CellState.UP_TO_DATE, CellState.OUT_OF_DATE
SOURCE = '127.0.0.1', 30000
FAR = 1 << 62


def cells(term, ptid, letters):
    """A table: `letters` of S1 by row, U, O, C or a dot; S2 has all of them up to date."""
    states = {'U': [Cell('S1', int(UP))], 'O': [Cell('S1', int(OUT))],
              'C': [Cell('S1', int(CellState.CORRUPTED))], '.': []}
    return Table(term, ptid, 1, tuple(
        (*states[letter], Cell('S2', int(UP))) for letter in letters), (), (), 0, NO_PACK)


class Source:
    """Another storage: an engine, and what it answers to who copies."""

    def __init__(self, script, id='S2', address=SOURCE):
        self.script, self.engine = script, MemoryEngine()
        self.id, self.address = id, address
        self.party: Any = None
        self.asked = []             # what it has answered
        self.origins = ()           # from whom it has copied that
        self.tombstones = []

    def add(self, ttid, tid, *records, rows=None):
        """Locked and told there."""
        oids = tuple(record.oid for record in records)
        rows = {oid % PARTITIONS for oid in oids} | {tid % PARTITIONS} if rows is None else rows
        samples.lock(self.engine, ttid, tid, [metadata(*oids)], records, sorted(rows))
        self.engine.unlock(ttid)

    def pack(self, pack, *deleted):
        """Pack, which removes the deletions of these objects; return how many revisions go."""
        self.tombstones += [TombstoneSegment(pack.tid, (OidRange(oid, oid),)) for oid in deleted]
        return samples.pack_all(self.engine, pack, Placement(PARTITIONS), range(PARTITIONS))

    def announced(self):
        self.script.announcer.say(NodesChanged((NodeInfo(
            self.id, NodeKind.STORAGE, self.address, NodeState.RUNNING, '', '', '', ''),), ()))

    def connected(self):
        """S1 has wanted a connection, and gets it."""
        self.script.connecting.remove(self.address)
        self.party = party = self.script._party()
        self.script.step(events.Connected(party.connection, self.address))
        identify, request_id = party.pop(Identify)
        assert (identify.kind, identify.id, identify.term) == (NodeKind.STORAGE, 'S1', 1)
        party.say(Identify.Answer(self.id, 'S1', CLUSTER_ID, HISTORY, 1, 1, 0, PARTITIONS),
                  request_id)

    def serve(self, limit=1000, rows=2):
        """Answer what is asked, at most `limit` times; with this many records at once."""
        engine = self.engine
        while limit:
            limit -= 1
            for _ in range(6):              # for two pages: each is written, and after a pause
                if not self.party.heard and FILL in self.script.timers:
                    self.script.fire(FILL)
            if not self.party.heard:
                return
            packet, request_id = self.party.heard.pop(0)
            self.asked.append(packet)
            if type(packet) is ListTransactions:
                found, next = engine.transactions(
                    packet.start, packet.stop, Placement(PARTITIONS), packet.rows, rows, 1 << 20)
                answer: object = ListTransactions.Answer(found, next, None, self.origins)
            elif type(packet) is ListRecords:
                answer = self._records(packet, rows)
            elif type(packet) is ListTombstones:
                answer = ListTombstones.Answer(tuple(self.tombstones))
            elif type(packet) is FindMissing:
                answer = FindMissing.Answer(tuple(engine.missing(packet.keys)))
            else:
                answer = RowsTold.Answer(tuple(RowTid(*it) for it in engine.told()
                                               if it.row in packet.rows))
            self.party.say(answer, request_id)

    def _records(self, packet, rows):
        try:
            records, next = self.engine.records(
                packet.start, packet.after_oid, packet.stop, Placement(PARTITIONS), packet.rows,
                rows, 1 << 20)
            records, columns = split(records) if packet.columns else (records, None)
            return ListRecords.Answer(records, next, False, columns)
        except BrokenData as error:
            if packet.around:
                return ListRecords.Answer((), RecordPosition(*error.position), True)
            return Error(ErrorCode.BROKEN_DATA, str(error))


def beginning(**options):
    """S1 has had rows 0 and 1, and has an empty cell of rows 2 and 3."""
    script = Script(**options)
    script.m = script.join()
    script.recover(script.m, cells=cells(1, 1, 'UUOO'))
    script.s2 = Source(script)
    return script


def from_s2(rows, upto):
    return Filled(rows, upto)


def with_clients():
    script = beginning()
    script.a, script.b = script.client('C1'), script.client('C2')
    return script


def again(script, letters, keep=()):
    """It comes back into the running cluster, after whatever it was; returns what it tells."""
    script.m = master = script.join(session=2)
    state = master.ask(RequestTerm(1, CANDIDATE))
    put_in_force(script, cells(1, state.table.ptid + 1, letters))
    assert type(master.ask(Settle(keep))) is Settle.Answer
    master.say(NodesChanged((), ()))
    master.say(ClusterStateChanged(ClusterState.RUNNING, ''))
    script.announcer = master
    return state


def members(script):
    return Member('S1', script.node.identity, '', None, True),


def put_in_force(script, table, master=None):
    master = master or script.m
    written = master.ask(WriteTable(CLUSTER_ID, HISTORY, PARTITIONS, table, members(script)))
    assert written.key == table[:2]
    master.say(TableInForce(table[:2]))


def fill(script, upto, *rows, since=0):
    script.m.say(Fill(TableKey(1, 1), rows, since, upto, 0))


def copied(script, upto, *rows):
    """The order comes, and is carried out to the end."""
    fill(script, upto, *rows)
    if script.s2.party is None:
        script.s2.announced()
        if SOURCE not in script.connecting:
            script.wait(1)
        script.s2.connected()
    script.s2.serve()


def complete(script):
    return script.node.cells.complete
