"""Nodes with a bug each, to see whether the oracles find it."""
from neo.client.cache.changes import Changes
from neo.client.core.client import Client
from neo.client.load.request import Request
from neo.cluster.ids import first_ttid
from neo.cluster.nodes.events import Send
from neo.cluster.nodes.node import handles
from neo.cluster.notes.declared import LIFTED_FLOOR
from neo.cluster.table.floor import note_of
from neo.master.floor import FloorKeeper
from neo.master.node import Master
from neo.master.serving.checks.checking import Checking
from neo.master.serving.commit import handlers as commit_handlers
from neo.master.serving.commit.tids import Finishing, Transactions
from neo.master.starting.in_doubt import Locked
from neo.master.starting.verification import Verification
from neo.master.tables import Tables
from neo.protocol.packets import (Digest, DigestRows, FindRecorded, Finish, GiveWay, Load, Lock,
                                  NodesChanged, RequestTerm, PrepareUndo, ReserveOids, Settle,
                                  TableChanged, Vote, WhatBecameOf)
from neo.protocol.types import MAX_ID, ClusterState, NodeKind, Unfinished
from neo.storage import reads, serve_master, undo
from neo.storage.node import Storage
from neo.storage.pack_slices import PACK, PackSlices
from neo.storage.readers import shared
from neo.storage.readers.publisher import Publisher
from neo.storage.readers.reader import Reader
from neo.storage.replication.watermarks import Cells

MASTER, CLIENT = NodeKind.MASTER, NodeKind.CLIENT


def with_handler(base, function):
    """The class `base` with another handler for a packet."""
    handlers = dict(base.handlers)
    for code, kind, phase in function.handled:
        handlers = {key: value for key, value in handlers.items() if key[:2] != (code, kind)}
    handlers.update({key: function for key in function.handled})
    return type('Wrong' + base.__name__, (base,), {'handlers': handlers})


# -- the client is told before the last storage has locked --------------------------------------
class HastyTransactions(Transactions):

    def finish(self, *args):
        transaction = super().finish(*args)
        while len(transaction.waiting) > 1:
            transaction.waiting.discard(max(transaction.waiting, key=lambda peer: peer.id))
        return transaction


class HastyMaster(Master):

    def serve(self, *args):
        super().serve(*args)
        self.serving.transactions.__class__ = HastyTransactions


# -- a lock is answered before it is durable ----------------------------------------------------
class VolatileLocks(Storage):

    def ready(self):
        batch = super().ready()
        if any(type(effect) is Send and type(effect.packet) is Lock.Answer
               for effect in batch.effects):
            batch.commit = False
        return batch


# -- nobody compares the base of a record -------------------------------------------------------
class CarelessStorage(Storage):

    def __init__(self, *args):
        super().__init__(*args)
        self.transactions._compare = lambda txn, oid: txn.conflicts.pop(oid, None)


# -- serial checks are done, and not kept until the end -----------------------------------------
class ForgetfulOfChecks(Storage):

    def __init__(self, *args):
        super().__init__(*args)
        take = self.transactions._take

        def take_no_shared(txn, oid, shared):
            if not shared or oid in txn.writes:
                take(txn, oid, shared)
            else:
                self.transactions._compare(txn, oid)
        self.transactions._take = take_no_shared


# -- locks of clients that are gone stay ----------------------------------------------------------
@handles(NodesChanged, sender=MASTER)
def keep_gone_clients(node, peer, packet, request_id):
    serve_master.nodes_changed(node, peer, NodesChanged(packet.nodes, ()), request_id)


# -- what comes late from a client that is gone is taken -------------------------------------------
@handles(NodesChanged, sender=MASTER)
def keep_connections_of_gone_clients(node, peer, packet, request_id):
    gone = [node.clients[id] for id in packet.removed if id in node.clients]
    connected = [(client, client.peer) for client in gone if client.peer is not None]
    for client, _ in connected:
        client.peer = None              # so that it is not closed
    serve_master.nodes_changed(node, peer, packet, request_id)
    for client, former in connected:
        client.peer = former


# -- the mark of the oids is not kept -------------------------------------------------------------
@handles(ReserveOids, sender=MASTER)
def reserve_nothing(node, peer, packet, request_id):
    node.answer(peer, request_id, ReserveOids.Answer(packet.mark))


# -- "certainly not" is said too early ------------------------------------------------------------
@handles(WhatBecameOf, sender=CLIENT)
def deny(master, peer, packet, request_id):
    master.answer(peer, request_id, WhatBecameOf.Answer(packet.ttid, None))


# -- recovery drops what is locked ----------------------------------------------------------------
@handles(Settle, sender=MASTER)
def drop_all(node, peer, packet, request_id):
    serve_master.settle(node, peer, Settle(()), request_id)


# -- a client does not look at all invalidations --------------------------------------------------
class DeafClient(Client):

    def hear(self, tid, oids):
        super().hear(tid, oids[:1])


# -- recovery ---------------------------------------------------------------------------------
def with_locked(**methods):
    """A master that judges by these methods what becomes of transactions that are only locked."""
    wrong = type('WrongLocked', (Locked,), methods)

    class WrongVerification(Verification):

        @property
        def locked(self):
            return self._locked

        @locked.setter
        def locked(self, found):
            self._locked = found
            for locked in found:
                locked.__class__ = wrong

    class WrongMaster(Master):

        def __init__(self, *args, **options):
            super().__init__(*args, **options)
            self.verification.__class__ = WrongVerification
    return WrongMaster


def keep_all(locked, found, table):
    return True


def keep_if_cells_of_any_state_have_it(locked, found, table):
    return bool(found) or locked.having >= {id for row in locked.transaction.rows
                                            for id in table.rows[row]}


class OneThatDropsNothing(Storage):
    """The storage that is called S1 keeps what it has locked."""

    def __init__(self, *args):
        super().__init__(*args)
        settle = self.transactions.settle

        def keep(kept, partitions):
            locked = [Unfinished(*it) for it in self.engine.locked()] if self.id == 'S1' else []
            return settle(list({it.ttid: it for it in [*kept, *locked]}.values()), partitions)
        self.transactions.settle = keep


class SilentAboutTold(Storage):
    """Nobody learns what it knows to have been told, so that no disk can be behind."""

    def answer(self, peer, request_id, packet):
        if type(packet) is RequestTerm.Answer:
            packet.told = ()
        super().answer(peer, request_id, packet)


class ForgetfulOfTold(Storage):

    def __init__(self, *args):
        super().__init__(*args)
        unlock = self.transactions.unlock

        def forget_rows(txn):
            engine = self.engine
            locked = engine._locked if hasattr(engine, '_locked') else engine._locks.locked
            first, tid, _ = locked[txn.ttid][-3:]
            locked[txn.ttid] = Unfinished(txn.ttid, first, tid, ())
            unlock(txn)
        self.transactions.unlock = forget_rows


class WithGhosts(Storage):
    """Claims to have the votes that it had before it crashed."""

    def __init__(self, *args):
        super().__init__(*args)
        self.ghosts = vars(self.engine).setdefault('ghosts', {})
        unfinished = self.transactions.unfinished

        def and_ghosts():
            real = unfinished()
            return real + [Unfinished(ttid, None, None, ()) for ttid in self.ghosts
                           if ttid not in {it.ttid for it in real}]
        self.transactions.unfinished = and_ghosts

    def answer(self, peer, request_id, packet):
        if type(packet) is Vote.Answer:
            self.ghosts[packet.ttid] = None
        super().answer(peer, request_id, packet)


# -- locks, conflicts and reads -----------------------------------------------------------------
class Liar(Storage):
    """Who conflicts is told of a revision that is not the current one."""

    def __init__(self, *args):
        super().__init__(*args)
        compare = self.transactions._compare

        def lie(txn, oid):
            compare(txn, oid)
            told = self.transactions.conflicts.get(txn)
            if told and told[-1][0] == oid:
                told[-1] = oid, told[-1][1] - 1
        self.transactions._compare = lie


@handles(GiveWay, sender=NodeKind.STORAGE)
def give_way_to_nobody(client, peer, packet, request_id):
    pass


class Impatient(Storage):
    """A read does not wait for what is locked."""

    def __init__(self, *args):
        super().__init__(*args)
        self.transactions.locked_object = lambda oid, before: None


class WithoutPromises(Storage):
    """Space is not kept for what is stored."""

    def __init__(self, *args):
        super().__init__(*args)
        self.space.promise = lambda *args: None


class Absentminded(Storage):
    """What was too large for its memory is not locked."""

    def __init__(self, *args):
        super().__init__(*args)
        store = self.transactions.store

        def spill_nothing(txn, records, checks):
            if store(txn, records, checks):
                self.engine.forget(txn.ttid)
        self.transactions.store = spill_nothing


# -- the order of commits, imports, pools ---------------------------------------------------------
class Unordered(Transactions):

    def ended(self, transaction):
        if self.by_ttid.pop(transaction.ttid, None) is None:
            return []
        self.finishing.remove(transaction)
        self.last_told = max(self.last_told, transaction.tid)
        return [transaction]


class MasterWithoutOrder(Master):

    def serve(self, *args):
        super().serve(*args)
        self.serving.transactions.__class__ = Unordered


class OnlyTheLast(Transactions):
    """Of an import, others hear of its last transaction only."""

    def ended(self, transaction):
        ended = super().ended(transaction)
        for transaction in ended:
            transaction.changes = transaction.changes[-1:]
        return ended


class MasterThatTellsTheLast(Master):

    def serve(self, *args):
        super().serve(*args)
        self.serving.transactions.__class__ = OnlyTheLast


class Greedy(Client):
    """Takes one oid more than it was given."""

    def __init__(self, *args, **options):
        super().__init__(*args, **options)
        put = self.oids.put
        self.oids.put = lambda first, count, *width: put(first, count + 1, *width)


class Crossed(Client):
    """An answer that has crossed an invalidation is taken for current."""

    def hear(self, tid, oids):
        changes, self.changes = self.changes, Changes()
        super().hear(tid, oids)
        self.changes = changes


class Unmindful(Client):
    """Who waits for what comes together with others is not told when that has come."""

    def load_before(self, oid, before, began=None):
        coming = self.prefetches.coming.get(oid)
        load = super().load_before(oid, before, began)
        if coming is not None and load in coming.waiting:
            coming.waiting.remove(load)
        return load


class Complacent(Client):
    """What was committed while the primary was lost is told to ZODB, and what is cached stays
    current."""

    def caught_up(self, missed, catching_up):
        invalidate, self.cache.invalidate = self.cache.invalidate, lambda oid, tid: None
        super().caught_up(missed, catching_up)
        self.cache.invalidate = invalidate


class Credulous(Client):
    """A saved cache is used as it is."""

    def add_saved(self, changed, revisions):
        return super().add_saved(changed._replace(oids=()), revisions)


class OutOfTouch(Client):
    """Nobody is told of what was committed meanwhile."""

    def caught_up(self, missed, catching_up):
        super().caught_up([], catching_up)


class Forgetful(Client):
    """What the primary tells while the past is learnt is lost."""

    def caught_up(self, missed, catching_up):
        catching_up.later.clear()
        super().caught_up(missed, catching_up)


# -- terms and tables ---------------------------------------------------------------------------
def with_tables(**methods):
    """A master that keeps tables by these methods."""
    wrong = type('WrongTables', (Tables,), methods)

    class WrongMaster(Master):

        def __init__(self, *args, **options):
            super().__init__(*args, **options)
            self.tables.__class__ = wrong
    return WrongMaster


def start_as_it_is(tables, table, then=None, **options):
    """The first table of a term is taken for in force, though nobody has it."""
    if tables.in_force is not None or tables.base is None:
        Tables.write(tables, table, then, **options)
        return
    tables.base = tables.in_force = table
    tables.later = []
    for peer in tables._members.storages.values():
        peer.data.held = table.key
    for peer in tables.holders():
        tables._node.send(peer, TableChanged(table.pack()))
    then()


def be_content_with_half(tables, ids):
    return tables.newest.operational(ids) and all(
        2 * len(ids & set(table.voters())) >= len(table.voters())
        for table in (tables.base, *tables.later))


def ask_the_new_voters_only(tables, table):
    return Tables._quorums(tables, table)[:1]


def learn_what_is_in_force(tables, states=()):
    """A table that was only sent is taken for none."""
    Tables.learn(tables, states)
    tables.later = []


def settle_at_once(tables, table, then=None, **options):
    """Though the cells of who is away are not out of date in force yet."""
    if tables._node.phase == ClusterState.VERIFYING:
        Tables.write(tables, table, **options)
        then()
    else:
        Tables.write(tables, table, then, **options)


@handles(RequestTerm, sender=MASTER)
def promise_again(storage, peer, packet, request_id):
    if packet.term == storage.state.term:
        storage.state.candidate = packet.candidate
    serve_master.request_term(storage, peer, packet, request_id)


class Heedless(Finishing):
    """Who is lost is not waited for: the others may have another primary by then."""

    __slots__ = ()

    def lost(self, node, peer):
        self.answered(node, peer, None)


class HeedlessTransactions(Transactions):

    def finish(self, *args):
        transaction = super().finish(*args)
        transaction.__class__ = Heedless
        return transaction


class MasterThatDoesNotHeed(Master):

    def serve(self, *args):
        super().serve(*args)
        self.serving.transactions.__class__ = HeedlessTransactions

    def _is_cut_off(self):
        return False


class MasterThatForgetsTheLost(MasterThatDoesNotHeed):
    """What a lost storage had stays readable there, without what it misses."""

    def leave_behind(self, peer):
        pass


class MasterWithOldTtids(Master):
    """Each primary begins to count anew."""

    def serve(self, *args):
        super().serve(*args)
        self.serving.transactions.first_ttid = self.serving.transactions.next_ttid = first_ttid(1)


@handles(Finish, sender=CLIENT)
def finish_at_once(master, peer, packet, request_id):
    """Though a table is on its way."""
    pending, master.tables.pending = master.tables.pending, []
    try:
        commit_handlers.finish(master, peer, packet, request_id)
    finally:
        master.tables.pending = pending


# -- what is filled ------------------------------------------------------------------------------
class FilledFromTheHighest(Storage):
    """What is below the last tid it has is taken to be there."""

    def __init__(self, *args):
        super().__init__(*args)
        self.cells.__class__ = HighestCells


class DropsLateLocks(Master):
    """Like NEO 2.8.  A storage that keeps what was committed seldom has a gap."""

    def __init__(self, *args, **options):
        super().__init__(*args, **options)
        self.verification.awaits_outcomes = lambda peer: False


class HighestCells(Cells):

    def table_committed(self, before, *args):
        node, former = self._node, set(self.complete)
        super().table_committed(before, *args)
        for row in self.complete.keys() - former:
            if before is not None and node.id in before.readable[row]:
                self.complete[row] = node.engine.last_tid()
        self._save()


class SourceThatDoesNotWait(Storage):
    """What is locked there, and perhaps told already, is not copied."""

    def __init__(self, *args):
        super().__init__(*args)
        self.transactions.locked_below = lambda stop: None


# -- copies that are equal are taken for different -----------------------------------------------
@handles(Digest, sender=MASTER, phase=ClusterState.RUNNING)
def digest_of_nobody_else(node, peer, packet, request_id):
    node.answer(peer, request_id, Digest.Answer(node.identity, 1, False, packet.stop))


@handles(DigestRows, sender=MASTER, phase=ClusterState.RUNNING)
def digests_of_nobody_else(node, peer, packet, request_id):
    node.answer(peer, request_id, DigestRows.Answer(
        [(row, node.identity) for row in packet.rows], (), packet.stop, 0, 0, 300))


# -- packs remove too much, or too little --------------------------------------------------------
class Engine:
    """Another one, but that it packs up to the last transaction there was."""

    def __init__(self, engine):
        self._engine = engine

    def __getattr__(self, name):
        return getattr(self._engine, name)

    def pack(self, after, pack, *args):
        return self._engine.pack(after, pack._replace(tid=pack.last), *args)

    def pack_written(self, after, pack, *args):
        return self._engine.pack_written(after, pack._replace(tid=pack.last), *args)


class PackedTooFar(Storage):

    def slice(self, name, amount):
        engine = self.engine
        if name == PACK:
            self.engine = Engine(engine)
        super().slice(name, amount)
        self.engine = engine


class PackingOnlyOnce(PackSlices):
    """What is filled later is not packed."""

    def lacks(self, rows):
        return False

    def _packable(self):
        rows = range(len(self._node.table.rows))
        self._done = self._done.union(set(rows).difference(self._node.readable))
        return self._done.union(self._node.readable)


class PackedOnlyOnce(Storage):

    def __init__(self, *args):
        super().__init__(*args)
        self.packing.__class__ = PackingOnlyOnce


@handles(FindRecorded, sender=MASTER)
def vouch_for_nothing(node, peer, packet, request_id):
    node.answer(peer, request_id, FindRecorded.Answer(()))


# -- the operator knows which copy is right, and nobody listens ----------------------------------
class Disbelieving(Checking):

    def _comparison(self, task):
        comparison = super()._comparison(task)
        if comparison is not None:
            comparison.known = comparison.start
        return comparison


class MasterThatBelievesNobody(Master):

    def serve(self, *args):
        super().serve(*args)
        self.serving.checking.__class__ = Disbelieving


# -- undo ----------------------------------------------------------------------------------------
def with_undone(**said):
    """A storage that says something else of what is to be undone."""
    @handles(PrepareUndo, sender=CLIENT, phase=ClusterState.RUNNING)
    def prepare(node, peer, packet, request_id):
        node.answer(peer, request_id, PrepareUndo.Answer(packet.tid, [
            it._replace(**said) for it in undo.undone(
                node.engine, node.transactions.current, packet.oids, packet.tid)]))
    return with_handler(Storage, prepare)


class WithoutPointers(Storage):
    """What an undo points to is taken for nothing."""

    def __init__(self, *args):
        super().__init__(*args)
        store = self.transactions.store
        self.transactions.store = lambda txn, records, checks: store(
            txn, [record._replace(data_tid=None) for record in records], checks)


# -- readers -------------------------------------------------------------------------------------
class AnySnapshot(Request):

    def choose_reader(self, client, serves):
        before = self.before
        self.before = min(before, client.last_tid + 1)
        has_reader = super().choose_reader(client, serves)
        self.before = before
        if has_reader:
            self.packet.before = before
        return has_reader


class AnyTerm(Request):

    def accept(self, client, walk):
        self.primary = client.primary
        return super().accept(client, walk)


class BeyondTheChanges(Request):

    def accept(self, client, walk):
        since, client.changes.since = client.changes.since, 0
        found = super().accept(client, walk)
        client.changes.since = since
        return found


def with_word(word, value):
    """A reader for which one word of the shared memory always is `value(reader)`."""
    class Words:

        def __init__(self, reader):
            self.reader, self.words = reader, reader._words

        def __getitem__(self, index):
            return value(self.reader) if index == word else self.words[index]

    class WrongReader(Reader):

        def __init__(self, *args):
            super().__init__(*args)
            self._words = Words(self)
    return WrongReader


class EndlessReader(Reader):

    def _ends(self, packet, hidden_from):
        return dict.fromkeys(super()._ends(packet, hidden_from))


@handles(Load, sender=NodeKind.CLIENT, phase=ClusterState.RUNNING)
def load_without_horizon(node, peer, packet, request_id):
    reads.load(node, peer, Load(packet.oid, packet.before), request_id)


class LatePublisher(Publisher):

    def update(self):
        self._node.is_update_due = True
        self._node.durable()


class WithdrawsLate(Storage):

    def __init__(self, *args):
        super().__init__(*args)
        self.readers.__class__, self.is_update_due = LatePublisher, False

    def commit(self):
        super().commit()
        if self.is_update_due:
            self.is_update_due = False
            Publisher.update(self.readers)


# -- the floor -----------------------------------------------------------------------------------
class NoFloor(FloorKeeper):

    def table_committed(self):
        pass


class FloorOfOneTerm(FloorKeeper):
    """A recovery lifts it, as a forced start does."""

    def table_committed(self):
        table = self._tables.in_force
        if self._node.phase != ClusterState.RUNNING:
            self._notes.put(LIFTED_FLOOR, *note_of(table, range(table.partitions)))
        super().table_committed()


def with_floor(keeper):
    class WrongMaster(Master):

        def __init__(self, *args, **options):
            super().__init__(*args, **options)
            self.floor.__class__ = keeper
    return WrongMaster


class MasterThatTrustsALock(Master):

    def serve(self, *args):
        super().serve(*args)
        self.serving._is_on_one_disk = lambda transaction: False


PLANTS = {
    'there is no floor': {'master': with_floor(NoFloor)},
    'a recovery lifts the floor': {'master': with_floor(FloorOfOneTerm)},
    'told although the second copy was lost during the lock': {'master': MasterThatTrustsALock},
    'a reader is asked above the last tid': {'request': AnySnapshot},
    'read-ahead is kept across a truncation': {'request': AnyTerm},
    'read-ahead is kept beyond the known changes': {'request': BeyondTheChanges},
    'a reader names no ends at an old snapshot': {'reader': EndlessReader},
    'a load ignores its horizon': {'storage': with_handler(Storage, load_without_horizon)},
    'only a message withdraws a partition': {
        'reader': with_word(shared.GRANT, lambda reader: reader._grant.number)},
    'a partition is withdrawn after the commit': {'storage': WithdrawsLate},
    'a reader ignores changes during its query': {
        'reader': with_word(shared.CHANGES, lambda reader: 0)},
    'a reader ignores hidden ranges': {
        'reader': with_word(shared.HIDDEN_FROM, lambda reader: MAX_ID)},
    'what is current as of a pack goes': {'storage': PackedTooFar},
    'what is filled after a pack is not packed': {'storage': PackedOnlyOnce},
    'a transaction with a record is pruned': {'storage': with_handler(Storage, vouch_for_nothing)},
    'an undo deletes': {'storage': WithoutPointers},
    'an undo loses later changes': {'storage': with_undone(same=True)},
    'a digest is of more than the content': {'storage': with_handler(
        with_handler(Storage, digests_of_nobody_else), digest_of_nobody_else)},
    'a lock is not durable': {'storage': VolatileLocks},
    'told before the last lock': {'master': HastyMaster},
    'no base is compared': {'storage': CarelessStorage},
    'a serial check is not locked': {'storage': ForgetfulOfChecks},
    'locks of gone clients stay': {'storage': with_handler(Storage, keep_gone_clients)},
    'oids are not reserved': {'storage': with_handler(Storage, reserve_nothing)},
    'a committed transaction is denied': {'master': with_handler(Master, deny)},
    'recovery drops what is locked': {'storage': with_handler(Storage, drop_all)},
    'a client ignores invalidations': {'client': DeafClient},
    'kept although a readable participant lacks it': {'master': with_locked(is_kept=keep_all)},
    'dropped because an outdated cell lacks it': {
        'master': with_locked(is_kept=keep_if_cells_of_any_state_have_it)},
    'dropped on one storage only': {'storage': OneThatDropsNothing},
    'a restored disk is taken as it is': {'storage': SilentAboutTold},
    'unlock forgets told rows': {'storage': ForgetfulOfTold},
    'votes of before a crash count': {'storage': WithGhosts},
    'a conflict names a wrong serial': {'storage': Liar},
    'a client gives way to nobody': {'client': with_handler(Client, give_way_to_nobody)},
    'a read does not wait for a lock': {'storage': Impatient},
    'space is not kept': {'storage': WithoutPromises},
    'what was spilled is lost': {'storage': Absentminded},
    'tids are told in any order': {'master': MasterWithoutOrder},
    'an import is told by its last tid': {'master': MasterThatTellsTheLast},
    'an oid is given twice': {'client': Greedy},
    'an answer that was overtaken is current': {'client': Crossed},
    'who waits for what comes with others is forgotten': {'client': Unmindful},
    'a term is given twice': {'storage': with_handler(Storage, promise_again)},
    'a lost storage stays readable': {'master': MasterThatForgetsTheLost},
    'ttids are used again': {'master': MasterWithOldTtids},
    'a table on its way is ignored': {'master': with_handler(Master, finish_at_once)},
    'filled from the highest tid': {'storage': FilledFromTheHighest, 'master': DropsLateLocks},
    'copied past what is locked': {'storage': SourceThatDoesNotWait},
    'a table is not written under the new term': {'master': with_tables(write=start_as_it_is)},
    'a table is in force by its new voters alone': {
        'master': with_tables(_quorums=ask_the_new_voters_only)},
    'a table that was only sent is ignored': {'master': with_tables(learn=learn_what_is_in_force)},
    'half of the voters elect': {'master': with_tables(is_elected_by=be_content_with_half)},
    'settled before others are out of date': {'master': with_tables(write=settle_at_once)},
    'a deposed primary commits': {'master': MasterThatDoesNotHeed},
    'a late store of a gone client is taken': {'storage': with_handler(
        Storage, keep_connections_of_gone_clients)},
    'a cache is kept as current over a reconnection': {'client': Complacent},
    'a saved cache is used as it is': {'client': Credulous},
    'what was committed without a connection is not told': {'client': OutOfTouch},
    'what is told during a reconnection is lost': {'client': Forgetful},
}

# Those that show only if somebody is lost just when it matters who has heard of what.
AIMED = {
    'kept although a readable participant lacks it', 'a term is given twice',
    'a table is in force by its new voters alone', 'a table that was only sent is ignored',
    'half of the voters elect', 'settled before others are out of date',
    'a deposed primary commits', 'a late store of a gone client is taken',
    'a table on its way is ignored'}

# Those that only the oracle of the floor finds, in the plot that leads there.
AT_THE_FLOOR = {'there is no floor', 'a recovery lifts the floor',
                'told although the second copy was lost during the lock'}

# Those whose effect the next change of the primary removes, so that only the last faults count.
BRIEF = {'a late store of a gone client is taken'}

# Those that show only when a storage itself answers a load at an old snapshot.
OLD_SNAPSHOTS = {'a load ignores its horizon'}

# Those that show only after a truncation.
TRUNCATED = {'read-ahead is kept across a truncation', 'a reader ignores hidden ranges'}

# Those that show only where packs remove transaction metadata.
PRUNED = {'a transaction with a record is pruned'}

# Seeds that have found those for which it takes many: they are tried first.  When the code changes,
# it may take longer again: test_plants.py then names the new seed in a warning.
LIKELY = {
    'told although the second copy was lost during the lock': 9,
    'a saved cache is used as it is': 6,
    'filled from the highest tid': 2,
    'no base is compared': 2,
    'a partition is withdrawn after the commit': 11,
    'a reader names no ends at an old snapshot': 9, 'a load ignores its horizon': 9,
    'a transaction with a record is pruned': 1,
    'a reader is asked above the last tid': 23,
    'read-ahead is kept beyond the known changes': 7, 'only a message withdraws a partition': 11,
    'a reader ignores changes during its query': 21, 'a reader ignores hidden ranges': 31,
    'what is filled after a pack is not packed': 15, 'an undo loses later changes': 11,
    'a serial check is not locked': 19, 'locks of gone clients stay': 14,
    'oids are not reserved': 2, 'a committed transaction is denied': 8,
    'recovery drops what is locked': 2, 'a client ignores invalidations': 2,
    'kept although a readable participant lacks it': 6,
    'dropped because an outdated cell lacks it': 20, 'dropped on one storage only': 40,
    'a restored disk is taken as it is': 21, 'unlock forgets told rows': 10,
    'votes of before a crash count': 6, 'a conflict names a wrong serial': 3,
    'a client gives way to nobody': 5, 'a read does not wait for a lock': 4,
    'what was spilled is lost': 6, 'tids are told in any order': 4, 'an oid is given twice': 6,
    'an answer that was overtaken is current': 7,
    'who waits for what comes with others is forgotten': 4, 'a term is given twice': 6,
    'a table on its way is ignored': 5, 'copied past what is locked': 4,
    'a table is not written under the new term': 14,
    'a table is in force by its new voters alone': 7, 'a table that was only sent is ignored': 23,
    'half of the voters elect': 14, 'settled before others are out of date': 6,
    'a deposed primary commits': 8, 'a late store of a gone client is taken': 18,
    'a cache is kept as current over a reconnection': 64,
    'what was committed without a connection is not told': 6,
    'what is told during a reconnection is lost': 11}
