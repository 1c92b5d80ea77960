"""When a storage removes what a pack is about, and from which of its rows, in slices
(docs/design/history.md).

The table says up to which tid, and by then nobody needs it any more.  Which revisions go is decided
by the engine (`pack` in engine/interface.py).

A row that can be read is packed at once, one that is being filled when it has been copied, before
it can be read.  Which rows are packed, and how far it has come with those on their way, is durable
with the next commit.
"""
from ..cluster.facts import packed_so_far
from ..cluster.ids import tid_text
from ..protocol import limits
from ..protocol.packets import PackProgress
from ..protocol.types import CHUNKS, MAX_ID, NO_PACK, ClusterState, Pack
from .engine.interface import BrokenData

PACK = 'pack'                   # name of this background work
START = 0, 0                    # (oid, tid): before all revisions


class PackSlices:

    def __init__(self, node):
        self._node = node
        self._told = None               # the Pack of which the primary knows that it is done …
        self._told_at = 0.0             # … and when it heard last how far it is
        self._careful = None            # units for the next slice, after something broken was met
        self._step = 1                  # oids that are passed over if there is something again
        pack, done = node.state.packed
        self.pack = Pack(*pack)         # by the table in force
        self._done = frozenset(done)    # rows
        self._early = frozenset()       # rows that are packed though they lack something
        # Rows on their way, after which revision to go on, and how many were removed.
        self._rows, self._after, self._removed = node.state.packing
        # An older release may have finished this pack, or replicated packed partitions.
        table = node.state.in_force
        if self.pack != NO_PACK and (table.term, table.ptid) != node.state.marked:
            node.state.put(unmarked=self.pack)
        node.engine.unmarked_pack = Pack(*node.state.unmarked)

    def lacks(self, rows):
        """Is there anything that is still to be removed from any of these rows, or no room for them
        to be read again?"""
        if not (self._node.readable.issuperset(rows) or self._node.space.may_be_read()):
            return True
        return self.pack != NO_PACK and not self._done.issuperset(rows)

    # -- what there is to do ------------------------------------------------------------------
    def table_in_force(self, table):
        """Rows that are not here any more, or are to be filled anew, are to be packed anew."""
        if table.last_pack != self.pack:
            self.pack, self._done = table.last_pack, frozenset()
            self._rows, self._after, self._removed = (), START, 0
            self._node.state.put(passed=())
        if self.pack != NO_PACK:
            self._node.state.put(marked=tuple(table.key))
        self._let_go(self._done.union(self._rows).difference(self._here()))
        self.go_on()

    def _here(self):
        """Those that can be packed now."""
        return self._node.readable.union(self._node.filling.copied, self._early, self._complete())

    def _complete(self):
        """Rows that lack only what is later than all that the pack is about."""
        last = max(self.pack.tid, self.pack.collected)
        return {row for row, tid in self._node.filling.cells.complete.items() if tid >= last > 0}

    def _make_room(self):
        """On a full disk also what lacks something is packed.  Once that has been copied, it is
        packed again."""
        filling = self._node.filling
        copied = self._early.intersection(filling.copied)
        self._early = self._early.difference(copied)
        if copied:
            self._let_go(copied)
        if not self._node.space.may_fill():
            self._early = self._early.union(filling.cells.complete).difference(filling.copied)

    def _let_go(self, rows):
        self._done = self._done.difference(rows)
        self._rows = tuple([row for row in self._rows if row not in rows])
        self._keep()

    def filled_further(self, rows):
        """Something more is copied there: where there is no room for that,
        later; not for what is later than the pack."""
        rows = set(rows).difference(self._early, self._complete())
        if not self._done.union(self._rows).isdisjoint(rows):
            self._let_go(rows)
            self.go_on()

    def _keep(self):
        self._node.state.put(packed=(self.pack, tuple(sorted(self._done))),
                             packing=(self._rows, self._after, self._removed))
        self._node.lazily()

    def go_on(self):
        """The storage serves, or has other rows."""
        node = self._node
        if node.phase != ClusterState.RUNNING or self.pack == NO_PACK:
            return
        self._make_room()
        if not self._rows:
            self._rows, self._after = tuple(sorted(self._here() - self._done)), START
        if self._rows:
            node.want_slices(PACK)
        else:
            node.no_slices(PACK)
            self._tell_end()

    def stop(self):
        """The primary is lost."""
        self._told = None
        self._node.no_slices(PACK)

    # -- doing it -------------------------------------------------------------------------------
    def mended(self):
        """Something that was broken is whole: was it in the way?"""
        rows = self._to_be_packed_again()
        if rows:
            self._forget_passed(rows)
            self._let_go(rows)
            self.go_on()

    def _to_be_packed_again(self):
        """Rows in which something was left, and in which nothing is known to be broken."""
        return set(self._node.state.passed).difference(self._node.mending.rows())

    def _forget_passed(self, rows):
        state = self._node.state
        state.put(passed=tuple([row for row in state.passed if row not in rows]))

    def slice(self, amount):
        node = self._node
        if not self.pack.tid:           # adopted from the source of a copy: nothing goes
            self._end()
            return
        try:
            next, removed, oids = node.engine.pack(
                self._after, self.pack, node.partitions, self._rows,
                min(amount, self._careful or amount))
        except BrokenData as error:
            node.conditions.broken(error)
            next = self._around_it()
        else:
            node.transactions.current.changed(oids, None)
            self._removed += removed
            self._step, self._careful = 1, self._careful and 2 * self._careful
        if next is None:
            self._end()
        else:
            self._after = tuple(next)
            self._keep()
            if node.now - self._told_at >= limits.PROGRESS_INTERVAL:
                self._tell(self._part())

    def _around_it(self):
        """Where to go on when something in the way of a slice is broken: that stays, and little
        else."""
        if self._careful != 1:
            self._careful = 1
            return self._after
        self._step *= 2
        oid, state, partitions = self._after[0] + self._step, self._node.state, len(
            self._node.table.rows)
        state.put(passed=tuple(sorted({*state.passed, *[
            row for row in self._rows if (row - self._after[0]) % partitions <= self._step]})))
        if self._node.engine.last_oid() < oid < CHUNKS:
            self._step, oid = 1, CHUNKS         # nothing is between
        return (oid, 0) if oid <= MAX_ID else None

    def _end(self):
        self._node.log('%d rows are packed up to %s: %d revisions were removed', len(self._rows),
                       tid_text(packed_so_far(self.pack)), self._removed)
        rows, again = set(self._rows), self._to_be_packed_again()
        if again < rows:                # else it would meet the same again
            self._forget_passed(again)
            rows -= again
        self._done = self._done.union(rows)
        self._rows, self._after, self._careful = (), START, None
        self._node.mending.copied(rows)     # what is broken may not be needed any more
        self._keep()
        self.go_on()
        self._node.filling.tell(self._node)

    # -- for the primary ------------------------------------------------------------------------
    def _tell_end(self):
        if self._told != self.pack:
            self._told = self.pack
            self._node.durable()        # the primary relies on it
            self._tell(1000)

    def _tell(self, done):
        self._told_at = self._node.now
        self._node.send(self._node.master, PackProgress(self.pack, done, self._removed))

    def _part(self):
        """How much is done, in thousandths: of the oids, as nothing better is known."""
        return min(999, 1000 * self._after[0] // (self._node.engine.last_oid() + 1))
