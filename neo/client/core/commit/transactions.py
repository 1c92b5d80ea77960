"""A transaction, until *finish* is sent (docs/architecture.md, "Life of a transaction").

What is stored is batched per storage; what is left rides with the vote, so that a small
transaction takes one message per storage before *finish*.  The application resolves conflicts:
`vote` gives them, and is called again after the resolved data have been stored.
"""
from ....cluster.ids import without_chunks
from ....cluster.node import handles
from ....protocol import limits
from ....protocol.packets import Conflict, DoesWait, GiveWay
from ....protocol.types import Ballot, Metadata, NodeKind, ObjectSerial
from ...exception import NEOStorageError, PrimaryLost, StoreAgain, TransactionFailed
from ..operation import DONE, succeeded
from ..reads.loads import keep
from . import outages
from .part import RECORD_OVERHEAD, Part, pointer, size_of
from .states import ENDED, FINISHING, MAY_BECOME, OPEN, VOTED, VOTING
from .transaction_waits import Waiting


class Transaction:

    def __init__(self, ttid, routing, imposed=None):
        self.ttid = ttid
        self.routing = routing
        self.table = routing.table      # routes all of it, once it `is_routed`
        self.is_routed = False          # has it written anything, or is to undo something?
        self.undoes = False
        self.undone = 0                 # the lowest tid that it undoes; 0: unknown
        self.held_back = False          # its vote waits for a storage that is unreachable
        self.began = self.worked = 0.0  # when that was, and when it did something last
        self.imposed = imposed          # its tid, if that is not for the primary to choose
        self.state = OPEN
        self.error = None               # why it can't be committed
        self.promise = None             # a Promise, if it had voted when a primary was lost
        self.abandoned = False          # the application has called abort
        self.parts = {}                 # storage -> Part
        self.without = ()               # storages that have failed, and are not needed
        self.records = {}               # oid -> record, as it was stored last
        self.chunks = []                # oids of those that were stored
        self.checks = {}                # oid -> serial
        self.size = 0                   # of all records
        self.operation = None           # what the application waits for
        self.waited = 0.0               # seconds, for nodes that are not there …
        self.took = 0.0                 # … and for whatever it was
        self.took_to_conflict = 0.0     # the same when it met its last conflict
        self.importing = None           # the Import it belongs to
        self.imports = ()               # of an import: (tid, oids) for each transaction
        self.described = False          # its metadata are known …
        self.metadata = '', b'', b'', b''       # … which are these
        self.last_vote = None, None     # the storage that has voted last, and what it has Spent
        self.behind = None, 0           # the client whose lock has kept it longest; microseconds

    def __repr__(self):
        return 'Transaction(%#x, %s)' % (self.ttid, self.state.name.lower())

    def heard_from(self, storage, packet):
        """A vote or a conflict has come."""
        self.last_vote = storage.id, packet.spent
        if packet.spent is not None and packet.spent.lock > self.behind[1]:
            self.behind = packet.behind, packet.spent.lock

    def does_wait(self):
        """Is it for the cluster to go on, and not for the application?"""
        return self.error is None and (self.state in (VOTING, FINISHING) or (
            self.operation is not None and not self.operation.done))

    def written(self):
        """Oids, ascending."""
        if not self.imports:
            return tuple(sorted([*self.records, *self.chunks]))
        return tuple(sorted({oid for imported in self.imports for oid in imported.oids}))

    def become(self, state):
        assert state in MAY_BECOME[self.state], '%r becomes %s' % (self, state.name)
        self.state = state

    def keep_routing(self, client):
        """From now on all of it writes where the present table says."""
        self.worked = client.now
        if not self.is_routed:
            self.routing, self.table = client.routing, client.table
            self.is_routed, self.began = True, client.now

    def idle(self, client):
        """Seconds for which it has waited for its application."""
        return 0.0 if self.does_wait() else max(0.0, client.now - self.worked)

    def cells_of(self, client, row):
        """The storages to write to: those of the table that routes it, but for who has lost that
        row since."""
        cells = self.routing.cells[row]
        if self.table is client.table:
            return cells
        writable = client.table.writable[row]
        return [storage for storage in cells if storage in writable]

    def new_part(self, storage):
        """The Part of a storage that has none, or None: it is done without."""
        if storage not in self.without:
            part = self.parts[storage] = Part(self, storage)
            return part

    def route(self, client, oid, record, check, size, internal=False):
        """Give it to its storages.  Returns what ends when they have room for more."""
        self.keep_routing(client)
        for storage in self.cells_of(client, oid % len(self.routing.cells)):
            part = self.parts.get(storage) or self.new_part(storage)
            if part is None:
                continue
            if part.conflicts:
                # Whether this is from the current revision, the storage tells anew.
                part.conflicts.pop(oid, None)
            part.add(client, record, check, size)
        if self.size > client.amounts.store_window:
            return self.waiting_for_window(client, internal)
        return DONE

    def store(self, client, record):
        self.records[record.oid] = record
        return self.add(client, record)

    def store_chunk(self, client, record):
        """Its data are nowhere here once storages have them."""
        self.chunks.append(record.oid)
        return self.add(client, record)

    def add(self, client, record, internal=False):
        """A record that has its data and a `data_tid` points there, unless a pack may be about to
        remove them."""
        if record.data_tid is not None:
            if record.data is not None:
                record = (pointer(record) if record.data_tid > client.table.packed
                          else record._replace(data_tid=None))
            # Or restores: what it points to must not be packed away.
            self.undoes = self.undoes or record.data_tid is not None
        size = size_of(record)
        self.size += size
        return self.route(client, record.oid, record, None, size, internal)

    def check(self, client, oid, serial):
        self.checks[oid] = serial
        return self.route(client, oid, None, ObjectSerial(oid, serial), RECORD_OVERHEAD)

    def _without_room(self, client):
        """Parts that nothing more may be sent to before they have taken some of it."""
        window = client.amounts.store_window
        return [part for part in self.parts.values() if part.unacked + part.size > window]

    def waiting_for_window(self, client, internal):
        parts = self._without_room(client)
        if not parts:
            return DONE
        operation = self.wait(client, internal)
        self._wait_for_room(client, parts)
        return operation

    def _wait_for_room(self, client, parts):
        """… in these.  Those that are not needed are given little time once only they are in the
        way."""
        if not any(outages.must_wait_for(client, self, part) for part in parts):
            outages.be_patient(client, self, parts, limits.BLIND_GRACE)

    def wait(self, client, internal):
        former, operation = self.operation, Waiting(self, internal)
        self.operation = operation
        if former is not None:          # its thread may have been interrupted
            former.fail(client, NEOStorageError('%r is waited for anew' % self))
        client.operations.wait_for(client, operation)
        return operation

    def acknowledged(self, client, part):
        """A storage has taken a batch: who does so is not late, however long all of it takes."""
        if self.state == OPEN and part.trouble is None:
            part.until = None
        self.look_for_room(client)

    def look_for_room(self, client):
        if self.operation is not None and self.state == OPEN:
            parts = self._without_room(client)
            if parts:
                self._wait_for_room(client, parts)
            else:
                self.operation.succeed(client)

    # -- the vote -------------------------------------------------------------------------
    def describe(self, client, metadata):
        self.described, self.metadata = True, metadata
        self.set_metadata(client, metadata, self.imposed, without_chunks(self.records))

    def set_metadata(self, client, metadata, tid, oids):
        """`metadata` is (status, user, description, extension) as it is stored."""
        self.keep_routing(client)
        described = Metadata(tid, *metadata, tuple(oids))
        row = (self.ttid if tid is None else tid) % len(self.routing.cells)
        for storage in self.cells_of(client, row):
            part = self.parts.get(storage) or self.new_part(storage)
            if part is not None:
                part.metadata.append(described)

    def vote(self, client, internal=False):
        conflicts = self.unresolved(client)
        if conflicts:
            client.conflicts.met(client, self, conflicts)
            return succeeded(conflicts)
        self.worked = client.now
        if self.state != VOTING:        # else its thread was interrupted, and votes again
            self.become(VOTING)
        operation = self.wait(client, internal)
        self.held_back = bool(client.links.unreachable.reported) and outages.hold_back(client, self)
        for part in self.parts.values():
            if part.trouble is None:
                if not self.held_back:
                    part.vote(client)
            elif not part.voted and outages.must_wait_for(client, self, part):
                outages.be_patient(client, self, [part], limits.SUSPENSION)
        # A vote that has waited for what was resolved has been answered already.
        self.end_vote(client)
        return operation

    def unresolved(self, client):
        """`[(oid, base, current serial, is a check)]` of all conflicts.  What lacks a part of the
        history can't tell what is current: that counts once it can be read."""
        found, readable = {}, client.table.readable
        for part in self.parts.values():
            for oid, serial in part.conflicts.items():
                if part.storage in readable[oid % len(readable)]:
                    found[oid] = max(serial, found.get(oid, 0))
        if not found:
            return []
        return [conflict for oid, serial in sorted(found.items())
                for conflict in self._unresolved(oid, serial)]

    def _unresolved(self, oid, serial):
        if self.checks.get(oid, serial) != serial:
            yield oid, self.checks[oid], serial, True
        elif oid in self.records and self.records[oid].base != serial:
            yield oid, self.records[oid].base, serial, False

    def part_has_voted(self, client, part, round, for_all):
        part.asked = False
        if self.state != VOTING and self.state != OPEN or self.error is not None:
            return
        if round < part.round or not for_all:
            # It was answered before the storage knew that this transaction gave way, or had all.
            if self.state == VOTING:
                part.vote(client)
            return
        part.voted = True
        part.conflicts.clear()          # else it would not have
        self.end_vote(client)

    def end_vote(self, client):
        """Once nothing is waited for any more.  An import waits for its turn too: it must not hold
        on to what it was granted until then, as the one before it may wait for just that."""
        if self.state != VOTING or self.error is not None or (
                self.importing is not None and not client.imports.is_next(self.importing)):
            return
        late = []
        for part in self.parts.values():
            if not part.voted:
                if outages.must_wait_for(client, self, part):
                    return
                late.append(part)
        if late:
            outages.be_patient(client, self, late, limits.BLIND_GRACE)
        elif not outages.is_held(client, self):
            self.fail(client, StoreAgain(
                'storages were away one after the other, and none has all of it',
                client.outcomes.era))
        else:
            self.become(VOTED)
            self.operation.succeed(client, [])

    def met_conflicts(self, client, part, conflicts):
        part.conflicts.update(conflicts)
        self.tell_conflicts(client)

    def tell_conflicts(self, client):
        if self.state == VOTING and self.error is None:
            unresolved = self.unresolved(client)
            if unresolved:
                self.become(OPEN)
                self.operation.succeed(client, unresolved)
                client.conflicts.met(client, self, unresolved)

    def give_way(self, client, part):
        part.give_way(client)
        if self.state == VOTING:
            part.vote(client)

    def ballots(self, client):
        """Of those that have voted, and have not been taken out of the table meanwhile: these
        forget it."""
        parts = self.parts.values()
        if self.table is not client.table:
            there = client.table.storages()
            for part in parts:
                if part.storage not in there:
                    client.links.abort(client, part.storage, self.ttid)
            parts = [part for part in parts if part.storage in there]
        return tuple([Ballot(part.storage, part.session) for part in parts])

    def waits_for_storages(self):
        return self.error is None and self.state in (OPEN, VOTING)

    # -- how it may end without finish ----------------------------------------------------
    def fail(self, client, error):
        if self.error is None and self.state not in (FINISHING, ENDED):
            self.error = error
            operation, self.operation = self.operation, None
            if operation is not None:
                operation.fail(client, error)

    def primary_lost(self):
        if self.state < FINISHING:
            # The primary sees to it that storages forget all of a client that is gone.
            self.parts.clear()

    def abort(self, client):
        self.fail(client, TransactionFailed('aborted'))
        self.become(ENDED)
        if self.promise is not None and self.promise.holder is not self:    # it is begun again
            if isinstance(self.error, PrimaryLost):
                return                  # storages reserve its locks
            if self.described and self.parts:       # its vote may have ended the reservations
                client.promises.keep_locks(client, self)
        for part in self.parts.values():
            if part.peer is not None:
                # After a lost connection too: what was voted is kept until this is told.
                client.links.abort(client, part.storage, self.ttid)


@handles(Conflict, sender=NodeKind.STORAGE)
def conflicted(client, peer, packet, request_id):
    transaction, part = client.part_of(packet.ttid, peer)
    if part is not None and packet.round >= part.round:
        readable = client.table.readable
        for loaded in packet.current:
            if peer.id in readable[loaded.oid % len(readable)]:     # else it may be out of date
                keep(client, (loaded,), loaded.tid + 1)
        transaction.heard_from(peer, packet)
        transaction.met_conflicts(client, part, packet.conflicts)


@handles(GiveWay, sender=NodeKind.STORAGE)
def asked_to_give_way(client, peer, packet, request_id):
    transaction, part = client.part_of(packet.ttid, peer)
    if part is not None and transaction.state in (OPEN, VOTING):
        transaction.give_way(client, part)


@handles(DoesWait, sender=NodeKind.STORAGE)
def asked_what_it_waits_for(client, peer, packet, request_id):
    transaction = client.transactions.get(packet.ttid)
    client.answer(peer, request_id, DoesWait.Answer(
        transaction is not None and transaction.does_wait()))
