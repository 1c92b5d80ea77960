"""How a storage copies what its out-of-date rows lack (docs/architecture.md, "Replication").

The primary says up to where (`Fill`); whatever is committed later is written here as well, or told
with another order: that part of the history is copied then, and not what was written here before.
Rows that lack the same part, and are read from the same storage, are one *copy*: first the metadata
of its range, then the records, chunk by chunk, each of which makes the rows here what they are
there, and last what is known to be told.  How far the records have come is durable with the next
commit, whatever that is for.

While no client is active, the source reads the next chunk as long as this storage writes one: what
has come waits for the next turn, and the request that follows it is sent first.
"""
from ...cluster.context import Context
from ...cluster.formatting import rows_text, size_text
from ...protocol import limits
from ...protocol.packets import Filled, FillProgress, ListRecords, ListTransactions, RowsTold
from ...protocol.types import MAX_ID, ClusterState, ErrorCode
from ..engine.interface import COMMIT_ABOVE, COPIED, BrokenData
from .throttle import pause_after
from .validation import before, wrong_with

FILL = 'fill'                   # timer
NOT_COPIED = 'stalled replication'      # condition
# Bytes, at worst, that wait for a commit while no client could wait for it: each costs less then.
COMMIT_QUIET = 32 * limits.MiB
WAIT = 0.5                      # seconds until a source is looked for again


class Copy(Context):
    """Rows on their way; the context of its requests, one at a time.  A chunk that has come may
    wait to be put in while the next one is asked for, so that there are two at most."""

    def __init__(self, filling, rows, start, upto, source, packed, around=False):
        self._filling = filling
        self.rows = rows                # ascending
        self.packed = packed            # what the source has done: a types.Pack
        self.around = around            # records that are broken there are left out
        self.start, self.upto = start, upto     # tids, both inclusive
        self.source = source            # Peer
        self.next = start, None         # (tid, after oid): where the records go on; None: are here
        self.next_tid = start           # where the metadata go on; None: they are here
        self.oldest = None              # the tid of the first record there was
        self.ended = False
        self.origins = ()               # of what the source has: it may be lost before the end
        self.asked = None               # the packet that is not answered yet
        self.asked_at = 0.0
        self.waiting = None             # (packet, its answer, when it was sent): to be put in

    def part(self):
        """How much of it is done, from 0 to 1: of the time in which it was written, as nothing
        better is known."""
        if self.next is None:
            return 1
        if self.oldest is None:
            return 0
        return (self.next[0] - self.oldest) / (self.upto + 1 - self.oldest)

    def ask(self, node):
        if node.engine.needs_cleaning:
            node.tidy()         # in slices; to make room for this it would have to go at once
        elif self.asked is None and self.waiting is None:
            self._ask(node, self._packet(self.next_tid, self.next))

    def _ask(self, node, packet):
        self.asked, self.asked_at = packet, node.now
        node.ask(self.source, packet, self)

    def _packet(self, next_tid, next):
        stop = self.upto + 1
        if next_tid is not None:
            return ListTransactions(next_tid, stop, self.rows, self.around)
        if next is not None:
            return ListRecords(*next, stop, self.rows, self.packed, self.around)
        return RowsTold(stop, self.rows)

    def _following(self, node, asked, answer):
        """What is asked for after that, or None: it is not known before that is put in."""
        if type(asked) is ListTransactions:
            return self._packet(answer.next, self.next)
        if type(asked) is RowsTold or answer.next is None:
            return None
        records = answer.records
        if len(records) == 1 and len(records[0].data or b'') > node.amounts.fill_chunk:
            return None                 # as large as an object can be: one of them is enough
        return self._packet(None, answer.next)

    # -- as the context of its requests ---------------------------------------------------------
    def answered(self, node, peer, answer):
        filling = self._filling
        self.put_in(node)
        if filling.copy is not self:
            return                      # another order has come, or the primary is lost
        asked, self.asked = self.asked, None
        if asked != self._packet(self.next_tid, self.next):
            filling.go_on(node)         # what comes before it could not be put in
            return
        self.waiting = asked, answer, self.asked_at
        following = filling.may_ask_ahead(node) and self._following(node, asked, answer)
        if following:
            self._ask(node, following)
            node.set_timer(FILL, node.now)
        else:
            self.put_in(node)

    def put_in(self, node):
        """What waits for that."""
        if self.waiting is None or self._filling.copy is not self:
            return
        (asked, answer, asked_at), self.waiting = self.waiting, None
        filling = self._filling
        wrong = wrong_with(answer, asked, node.placement)
        if wrong is not None:
            filling.failed(node, self.source, wrong, broken=True)
        elif type(asked) is ListTransactions:
            self.origins = answer.origins
            self._put_in(node, self._transactions, answer, asked_at, [
                len(it.user) + len(it.description) + len(it.extension) + 9 * len(it.oids)
                for it in answer.transactions] or [0] * (answer.broken is not None))
        elif type(asked) is ListRecords:
            self._put_in(node, self._records, answer, asked_at, [
                len(it.data or b'') for it in answer.records] or [0] * answer.broken)
        else:
            node.engine.raise_told(answer.told)
            node.lazily()
            self.ended = True
            filling.succeeded(node, self.source)
            filling.go_on(node)

    def _put_in(self, node, take, answer, asked_at, sizes):
        size = sum(sizes)
        if not node.engine.promise(COPIED, size, len(sizes)):
            self._filling.no_space(node, size)
            return
        try:
            take(node, answer)
        except BrokenData as error:
            self._filling.broken(node, error)
        else:
            node.lazily(COMMIT_ABOVE if node.has_active_clients() else COMMIT_QUIET)
            self._filling.origins.copied(self.rows, self.source.id, self.start, self.upto)
            self._filling.origins.learned(self.origins, self.start, self.upto)
            self._filling.advanced(node, size)
            self._filling.taken(node, size, asked_at)

    def _transactions(self, node, answer):
        start, stop = self.next_tid, self.upto + 1 if answer.next is None else answer.next
        node.engine.replace_transactions(
            start, stop, node.placement, self.rows, answer.transactions
            if answer.broken is None else [self._filling.repair.stand_in(answer.broken)])
        self.next_tid = answer.next

    def _records(self, node, answer):
        node.engine.replace_records(
            before(*self.next), before(*answer.next) if answer.next else (self.upto, MAX_ID),
            node.placement, self.rows,
            [self._filling.repair.stand_in(*answer.next)] if answer.broken else answer.records)
        if self.oldest is None and answer.records:
            self.oldest = answer.records[0].tid
        self.next = answer.next and tuple(answer.next)
        complete = self.upto if self.next is None else self.next[0] - 1
        self._filling.cells.raise_to(self.rows, complete)
        if complete >= self.start:
            self._filling.succeeded(node, self.source)

    def refused(self, node, peer, error):
        self.put_in(node)
        if self._filling.copy is self:
            self._filling.failed(node, peer, error.message, error.error == ErrorCode.BROKEN_DATA)

    def lost(self, node, peer):
        self.put_in(node)
        if self._filling.copy is self:
            self._filling.failed(node, peer, 'the connection was lost')


class Filling:

    def __init__(self, transactions, damage, conditions, cells, origins, packing, repair, blind,
                 sources):
        self._transactions, self._damage, self._conditions = transactions, damage, conditions
        self.cells, self.origins, self.repair = cells, origins, repair
        self._packing, self._blind, self._sources = packing, blind, sources
        self._gone = frozenset()        # rows that were here in this term, and are not
        self._early = []                # Fill by a table of which it is not known here what it is
        self.copy = None                # Copy that is under way
        self._taken = None              # (bytes, since when) of a chunk that is not durable yet
        self._until = 0.0               # there is a pause until then
        self._stuck_at = None           # since when there is nobody to copy from
        self._said = ''                 # what is in the way
        # For reports of progress: bytes copied, partitions requested, time of the last report.
        self._bytes, self._requested, self._reported_at = 0, set(), None

    # -- what the primary says ------------------------------------------------------------------
    def table_in_force(self, node, before, table):
        self._gone = self._gone.union(_rows_of(node.id, before)) - _rows_of(node.id, table)
        filled = self.cells.complete.keys() & node.readable
        self.cells.table_committed(before, table, lambda row, pack: (
            self._packing.pack == pack and not self._packing.lacks([row])))
        rows = self.cells.complete
        self.origins.table_committed(rows)
        if filled:
            self.repair.replicated(filled)
            self._conditions.filled(filled)
        if before is None or before.last_pack != table.last_pack:
            # Another order comes, up to after that pack: what was written here meanwhile may point
            # to data that sources have removed.
            self.cells.orders, self.cells.copied, self.copy = {}, {}, None
        for orders in self.cells.orders, self.cells.copied:
            for row in [row for row in orders if row not in rows]:
                del orders[row]
        self._compare(node)
        self._check_copy()
        self.go_on(node)
        early, self._early = self._early, []
        for packet in early:
            self.take(node, packet)

    def take(self, node, packet):
        """Who comes while a table is on its way hears of that one only when it is in force, and
        may be told before what to copy by the one before."""
        in_force = node.state.in_force
        if in_force is None or packet.key > in_force[:2]:
            self._early.append(packet)
        else:
            self.order(node, packet.rows, packet.since, packet.upto)

    def serves(self, node):
        """The primary has taken what is here as it is."""
        self._damage.schedule()
        if self.cells.accept_readable():
            node.lazily()
            self._compare(node)

    def order(self, node, rows, since, upto):
        if not self._left():
            self._bytes, self._requested, self._reported_at = 0, set(), None
        self._requested.update(rows)
        for row in rows:
            if row in self.cells.complete:
                self._add(row, since, upto)
                self.cells.copied.pop(row, None)
        self.cells.unclaim(rows)
        self._packing.replicated_further(rows)
        node.lazily()
        self._check_copy()
        self._compare(node)
        self.go_on(node)

    def _add(self, row, since, upto):
        parts = self.cells.orders.setdefault(row, [])
        if not since:
            parts.clear()               # from the beginning: nothing is known of what was written
        elif len(parts) == limits.FILL_PARTS:
            since, _ = parts.pop()
        parts.append((since, upto))

    def _check_copy(self):
        """It goes on to its end also when another order has come: orders may come faster than any
        copy ends.  It does not if what came before it is to be copied again."""
        copy, complete = self.copy, self.cells.complete
        if copy is not None and any(complete.get(row, -1) < copy.start - 1 for row in copy.rows):
            self.copy = None

    def _compare(self, node):
        """Let what is written be compared with what is here, where all is here.  A transaction that
        has begun to write to a row that is gone by now is not held up by what it meets there."""
        self._transactions.fill(
            node.placement, self._gone | (self.cells.complete.keys() - self.cells.copied.keys()))

    def stop(self, node):
        """The primary is lost, or another term begins: orders come again."""
        self.cells.orders, self.cells.copied, self.copy, self._early = {}, {}, None, []
        self._gone = frozenset()
        self._transactions.fill(node.placement, self.cells.complete.keys())
        self._sources.stop()
        self._can_be_copied(node)

    def _left(self):
        """The rows that are not copied yet."""
        return self.cells.orders.keys() - self.cells.copied.keys()

    def advanced(self, node, size):
        self._bytes += size
        if self._reported_at is None or node.now - self._reported_at >= limits.PROGRESS_INTERVAL:
            self._reported_at, left = node.now, self._left()
            self._requested.update(left)
            done = len(self._requested) - len(left) + self.copy.part() * len(self.copy.rows)
            node.send(node.master, FillProgress(
                len(left), self._bytes, int(1000 * done / len(self._requested))))

    # -- copying ----------------------------------------------------------------------------------
    def taken(self, node, size, began):
        """A chunk of so many bytes was copied, for which it was asked then.  How long that took,
        clients have to be left as well; it is known in the next turn, when the chunk is durable."""
        if node.has_active_clients():
            self._taken = size, began
            node.set_timer(FILL, node.now)
        else:
            self._rest(node, size, 0.0)

    def go_on(self, node):
        copy = self.copy
        if copy is not None and copy.ended:
            self._end(node, copy)
            copy = self.copy = None
        if node.phase != ClusterState.RUNNING or self._taken is not None:
            return
        if copy is None:
            copy = self._next(node)
            if copy is None:
                return
            self.copy = copy
        if copy.waiting is not None:
            node.set_timer(FILL, node.now)
        elif self._until > node.now:
            node.set_timer(FILL, self._until)
        else:
            copy.ask(node)

    def may_ask_ahead(self, node):
        """Without a pause between two chunks."""
        return not (node.fill_rate or self._until > node.now or node.engine.needs_cleaning
                    or node.has_active_clients())

    def _rest(self, node, size, busy):
        """Before the next chunk: clients come first, and there may be a rate."""
        pause = size / node.fill_rate if node.fill_rate else 0.0
        self._until = node.now + max(pause, pause_after(busy))
        self.go_on(node)

    def timer(self, node):
        if self._taken is not None:
            size, began = self._taken
            self._taken = None
            self._rest(node, size, node.now - began)
        elif self.copy is None:
            self.go_on(node)
        elif self.copy.waiting is not None:
            self.copy.put_in(node)
        else:
            self.copy.ask(node)

    def _next(self, node):
        """The next Copy: of as many rows as can be copied together; None: there is none now."""
        groups, around = self._groups(node), False
        if not groups and self._is_stuck(node):
            # What is broken on all of them must not be in the way of everything else.
            groups, around = self._groups(node, True), True
        if not groups:
            self._look_for_sources(node)
            return None
        (source, start, upto), rows = next(iter(groups.items()))
        copy = Copy(self, tuple(sorted(rows)), start, upto, source, node.table.last_pack, around)
        # What was committed before this part, and after the last one, was written here.
        self.cells.raise_to(rows, start - 1)
        if start > upto:                # nothing is missing
            copy.next = copy.next_tid = None
        return copy

    def _groups(self, node, around=False):
        """Rows that can be copied together: {(source, start, upto): rows}."""
        groups = {}
        for row, parts in self.cells.orders.items():
            if row not in self.cells.copied:
                source = self._sources.pick(row, around)
                if source is not None:
                    since, upto = parts[0]
                    start = max(since, self.cells.complete[row] + 1)
                    groups.setdefault((source, start, upto), []).append(row)
        return groups

    # -- what is in the way -----------------------------------------------------------------------
    def _look_for_sources(self, node):
        """Nothing can be copied now: again in a moment, if there is something to be copied."""
        rows = self._left()
        if not rows:
            self._can_be_copied(node)
            return
        node.set_timer(FILL, node.now + WAIT)
        if self._stuck_at is None:
            self._stuck_at = node.now
        elif self._is_stuck(node):
            self._say(node, 'cannot replicate %s: %s' % (
                rows_text(sorted(rows)), self._sources.describe(rows)))

    def _is_stuck(self, node):
        return self._stuck_at is not None and node.now - self._stuck_at >= limits.SILENCE_TOLD

    def no_space(self, node, size):
        """It is tried again later, or at once if the next commit makes room."""
        if node.engine.uncommitted > COMMIT_ABOVE:
            node.durable()
            node.set_timer(FILL, node.now)
            return
        self._say(node, 'no space to replicate the next %s' % size_text(size))
        self._until = node.now + limits.SPACE_INTERVAL
        node.set_timer(FILL, self._until)

    def broken(self, node, error):
        """What is here can't be replaced; perhaps that was the disk, for a moment."""
        self._conditions.broken(error)
        self._say(node, 'its database is damaged, so replication has stalled. If this persists,'
                  ' drop this storage, remove its database (neostorage --reset), and add it again')
        self._until = node.now + limits.SPACE_INTERVAL
        node.set_timer(FILL, self._until)

    def failed(self, node, peer, reason, broken=False):
        self._sources.failed(peer.id, reason, broken, self.copy.around)
        self.copy = None
        self.go_on(node)

    def succeeded(self, node, peer):
        self._sources.succeeded(peer.id)
        self._can_be_copied(node)

    def _can_be_copied(self, node):
        self._stuck_at = None
        self._say(node, '')

    def _say(self, node, text):
        if text != self._said:
            self._said = text
            self._conditions.change(NOT_COPIED, text)

    def _end(self, node, copy):
        for row in copy.rows:
            parts = self.cells.orders.get(row)
            if parts and parts[0][1] == copy.upto:      # else another order has replaced it
                del parts[0]
                if not parts:
                    self.cells.copied[row] = copy.upto
        # From now on what is stored is compared with what is here.
        self._compare(node)
        self._packing.resume()
        self._damage.retry(copy.rows)
        self.tell(node)

    def tell(self, node):
        """Those in which nothing is left that was not compared are filled."""
        if self.cells.orders and self.cells.copied:
            blind = self._transactions.written_blindly()
            if not blind.isdisjoint(self.cells.copied):
                self._blind.schedule()
            by_tid = {}
            for row, upto in self.cells.copied.items():
                if row in self.cells.orders and row not in blind and not (
                        self._packing.lacks([row]) or self.repair.holds_back(row)):
                    by_tid.setdefault(upto, []).append(row)
            if by_tid:
                node.durable()          # what makes them readable relies on it
            for upto, rows in by_tid.items():
                self.cells.claim(rows)
                self.origins.report(rows)
                node.send(node.master, Filled(tuple(sorted(rows)), upto))
                for row in rows:
                    del self.cells.orders[row]


def _rows_of(id, table):
    """Those that this storage can write to by `table`, which may be None."""
    return {row for row, writable in enumerate(table.writable) if id in writable} if table else ()
