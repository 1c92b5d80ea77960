"""What a storage does without space: which writes it refuses, when it is left behind, and when it
may be read again.

Its engine says whether there is room, and keeps what it has promised until a transaction is locked
(engine/free_space.py).  A storage without space is one that fails: where others have what it has,
the primary leaves it behind, and clients go on without it (docs/design/databases.md).
"""
import logging

from ..cluster.formatting import size_text
from ..cluster.node import Refused
from ..protocol import limits
from ..protocol.packets import DiskFull
from ..protocol.types import Encoding, ErrorCode
from . import serve_clients

SPACE = 'space'                 # timer
PACKED = 'p'                    # what ZODB calls a transaction that a pack has made


def in_full(space):
    return '%s has %s free, beside %s kept in reserve and %s promised to open transactions' % (
        space.path, *map(size_text, space[1:4]))


def remedy(space, wanted):
    """What the operator can do until so many bytes are free."""
    missing = wanted - space.free + max(0, space.kept - space.reserved)
    return ('Free %s there, let the disk grow, add a storage, or run neoctl pack --days 7'
            % size_text(missing))


def low(size):
    """On a disk of so many bytes the operator is warned when less than this is free."""
    return min(limits.SPACE_LOW_MOST, max(limits.SPACE_LOW, size * limits.SPACE_LOW_PERCENT // 100))


def _is_of_a_pack(records, transactions):
    """Who packs a full disk deletes first, and has space afterwards."""
    return (all([record.encoding == Encoding.COLLECTED for record in records])
            and all([transaction.status == PACKED for transaction in transactions]))


class Space:

    def __init__(self, node):
        self._node = node
        # What was free, and whether others take what is written, when that was last said.
        self._said = None
        self.seen = None            # the Space of the engine, at the last look
        self._refused_at = None
        self._refuses = False       # what was written last: it was for a last copy
        self.full = False           # it is left behind for that, and has not caught up yet
        self._full_at = 0.0
        self.without = {}           # ttids of transactions that go on without this storage -> None

    def promise(self, ttid, size, records, transactions=()):
        """Keep space for these records and metadata with `size` bytes; or raise Refused."""
        if not self._node.engine.promise(ttid, size, len(records) + len(transactions),
                                         _is_of_a_pack(records, transactions)):
            raise self._refused(ttid, size, self._rows(ttid, records, transactions))

    def _rows(self, ttid, records, transactions):
        """Those that this transaction writes here."""
        node = self._node
        txn = node.transactions.by_ttid.get(ttid)
        written = [*[record.oid for record in records], *(txn.writes if txn is not None else ()),
                   *[ttid if it.tid is None else it.tid for it in transactions]]
        return {number % node.partitions for number in written}

    def _refused(self, ttid, size, rows):
        node = self._node
        space = node.engine.space()
        text = 'no space for %s more: %s. %s' % (
            size_text(size), in_full(space), remedy(space, size + limits.SPACE_BACK))
        if self._refused_at is None or node.now - self._refused_at >= limits.SPACE_INTERVAL:
            self._refused_at = node.now         # who tries again at once is not worth a line
            node.log('%s', text, level=logging.WARNING)
        can_go = self._leave(rows)
        self._refuses |= not can_go
        self.look()
        if not can_go:
            return Refused(ErrorCode.FULL, text)
        self.without[ttid] = None
        if len(self.without) > limits.MAX_TTIDS_OPEN:
            del self.without[next(iter(self.without))]
        # A client that hears this goes on by the next table.
        return Refused(ErrorCode.NOT_HERE, text)

    def check(self, ttid):
        """Something of it was refused: what its client had sent by then is too."""
        if ttid in self.without:
            raise Refused(ErrorCode.NOT_HERE, 'no space was left for transaction %#x' % ttid)

    def _leave(self, rows):
        """Have others all these rows?  Then the primary is told to do without this storage."""
        node = self._node
        readable = node.readable.intersection(rows)
        if not node.master.knows(DiskFull) or any(
                len(node.table.readable[row]) == 1 for row in readable):
            return False
        self.be_full()
        if readable:
            node.send(node.master, DiskFull())
        return True

    def be_full(self):
        """From now on more space is needed to be read again than to be written to."""
        self.full, self._full_at = True, self._node.now

    def may_be_read(self):
        """May rows that are copied be read again?  Once it was full, only if there is room beside
        all that it has missed: it would be full again at once."""
        filling = self._node.filling
        return not self.full or self.may_fill() and filling.copied.keys() >= filling.orders.keys()

    def may_fill(self):
        """May it copy what it has missed?"""
        if not self.full:
            return True
        space = self._node.engine.space()
        return space is None or space.free >= limits.SPACE_BACK

    def _describe(self):
        # Admin nodes of NEO 2.1 parse the first words: see cluster/wording_2_1.py.
        if self._refuses:
            return 'disk full: what is written to rows without another copy is refused'
        if self.full:
            return ('disk full: clients write to the other copies. It catches up once %s are free'
                    % size_text(limits.SPACE_BACK))
        return 'disk nearly full'

    def look(self):
        """Now and then, and when something was refused: say whether the disk is nearly full."""
        node = self._node
        space = self.seen = node.engine.space()
        if self.full and self.may_fill():
            if node.filling.cells.complete:
                node.filling.go_on(node)
                serve_clients.tell(node)
            elif node.now - self._full_at >= limits.SPACE_INTERVAL:     # else it is being left
                self.full = False
        if space is not None and space.free < low(space.size):
            self._refuses &= space.free < limits.SPACE_BACK
            what = self._describe()
            # Not each time that a little has changed.
            if self._said is None or self._said[1] != what or (
                    not self._said[0] / 2 <= space.free <= self._said[0] * 2):
                self._said = space.free, what
                full = self.full or self._refuses
                node.conditions.change_disk('%s: %s. %s' % (what, in_full(space), remedy(
                    space, limits.SPACE_BACK if full else low(space.size))), full)
        elif self._said is not None:
            self._said, self._refuses = None, False
            node.conditions.change_disk('')
        if space is not None or self._said is not None or self.full or node.engine.wants_calls:
            node.set_timer(SPACE, node.now + limits.SPACE_INTERVAL)
