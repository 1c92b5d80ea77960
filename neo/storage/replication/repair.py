"""What is broken in a row that can be read here is mended in place, record by record
(docs/design/copies.md).

    found     a read, a check or a pack has met something broken: its place is named, durably
    ask       all other copies of the row that can be reached for what they have there
    put in    that, if it matches its checksum and is the same on all of them

Until then whoever asks for it is told that it is broken here, and asks another copy.
"""
from typing import Any

from ...cluster.context import Gathering
from ...protocol.packets import Error, ListRecords, ListTransactions
from ...protocol.types import (ClusterState, Encoding, ErrorCode, RecordPosition, RowCopy,
                               StoredMetadata, StoredRecord)
from ..conditions import broken_text
from ..engine.interface import COPIED, UNREADABLE_TTID, BrokenData, Outline
from .sources import feeding
from .validation import before, wrong_with

MEND = 'mend'                   # timer
PLACES = 500                    # are named: where more are broken, the row is copied
LOOK = 20                       # of them are looked at in one step
SOON, LATER = .05, 30.0         # seconds until the next place is looked at, and until one again
UNREADABLE = b'\xff' * 16       # the checksum of nothing
CONNECT = 2.0                   # seconds that a copy is waited for to which there is no connection

Place = tuple[int, int | None]  # tid and oid of a record; no oid: of metadata


class Mending:

    def __init__(self, node: Any) -> None:
        self._node = node
        # When each place is to be looked at, in the order in which they were found.
        self.places: dict[Place, float] = dict.fromkeys(map(tuple, node.state.broken), 0.0)
        self._asked: Place | None = None
        self._since: dict[Place, float] = {}    # connections are waited for, for this place
        self._hopeless: set[int] = set()        # rows in which nothing can be put in place
        self._without: dict[Place, set[str]] = {}       # these copies do not have what was there
        self._unnamed: set[int] = set(node.state.unnamed)   # rows in which too much is broken

    def found(self, place: Place | None) -> bool:
        """Will it be mended, if any other copy has it?"""
        if place is None or not self._node.partitions:
            return False
        row = self._row(place)
        if row in self._hopeless:
            return False
        if place not in self.places:
            if len(self.places) >= PLACES:
                if row not in self._unnamed:
                    self._unnamed.add(row)
                    self._keep()
                return False
            self.places[place] = 0.0
            self._keep()
        self.begin()
        return True

    def stand_in(self, tid: int, oid: int) -> StoredRecord:
        """What to put in a copy for a record that is broken in its source: the one that is here, if
        that is whole, or one that is broken too."""
        row = oid % self._node.partitions
        try:
            found, _ = self._node.engine.records(tid, oid - 1 if oid else None, tid + 1,
                                                 self._node.partitions, (row,), 1, 1)
        except BrokenData:
            found = []
        if found and (found[0].tid, found[0].oid) == (tid, oid):
            return found[0]
        self._node.conditions.broken(BrokenData(broken_text(tid, oid), (tid, oid)))
        return StoredRecord(oid, tid, 0, UNREADABLE, b'', None)

    def metadata_stand_in(self, tid: int) -> StoredMetadata:
        """The same for metadata."""
        partitions = self._node.partitions
        try:
            found, _ = self._node.engine.transactions(
                tid, tid + 1, partitions, (tid % partitions,), 1, 1)
        except BrokenData:
            found = []
        if found:
            return found[0]
        self._node.conditions.broken(BrokenData(broken_text(tid, None), (tid, None)))
        return StoredMetadata(tid, UNREADABLE_TTID, '', b'', b'', b'', ())

    def rows(self) -> tuple[int, ...]:
        """Those that have something broken."""
        return tuple(sorted(self._unnamed.union(map(self._row, self.places)))) if (
            self._node.partitions) else ()

    def broken(self) -> list[RecordPosition]:
        """All places; at tid 0 stands the row of an oid in which more is broken."""
        return [RecordPosition(*place) for place in self.places] + [
            RecordPosition(0, row) for row in sorted(self._unnamed)]

    def without(self) -> tuple[RowCopy, ...]:
        """Other copies that have nothing of what is broken here in their row."""
        common: dict[int, set[str]] = {}
        for place in self.places if self._without else ():
            row, ids = self._row(place), self._without.get(place, set())
            common[row] = common.get(row, ids) & ids
        return tuple([RowCopy(row, id) for row, ids in sorted(common.items())
                      if row not in self._unnamed for id in sorted(ids)])

    def _row(self, place: Place) -> int:
        tid, oid = place
        return int((tid if oid is None else oid) % self._node.partitions)

    def _keep(self) -> None:
        self._node.state.put(broken=tuple(self.places), unnamed=tuple(sorted(self._unnamed)))
        self._node.lazily()

    def begin(self) -> None:
        """The storage serves, or there is something new."""
        if self.places and self._asked is None:
            self._node.set_timer(MEND, self._node.now + SOON)

    def stop(self) -> None:
        """The primary is lost, and connections to other storages end."""
        self._asked, self._since, self._without = None, {}, {}
        self.places = dict.fromkeys(self.places, 0.0)

    def compared(self, rows: set[int]) -> None:
        """All of them was read, and what is broken there is named."""
        if self._unnamed & rows:
            self._unnamed -= rows
            self._keep()
            self._node.conditions.filled(self._node.partitions, rows)
            self._node.conditions.tell()
            self._node.packing.mended()

    def filled(self, rows: set[int]) -> None:
        """They were copied from elsewhere, and can be read."""
        self._hopeless -= rows
        self.compared(rows)
        for place in [place for place in self.places if self._row(place) in rows]:
            if self._is_broken(place, self._row(place)):
                self.places[place] = 0.0
            else:
                self._forget(place)
        self.begin()

    def copied(self, rows: tuple[int, ...]) -> None:
        """What was broken in their sources other copies may have: it is put in before they can be
        read, as those may go then."""
        self.places = {place: 0.0 if self._row(place) in rows else at
                       for place, at in self.places.items()}
        self._without = {place: ids for place, ids in self._without.items()
                         if self._row(place) not in rows}
        self.begin()

    def holds_back(self, row: int) -> bool:
        """Is anything left in it that a copy may have which goes once this one can be read?"""
        going = feeding(self._node, row)
        return any(self._row(place) == row and (
            place not in self._without or not self._without[place].issuperset(going))
            for place in self.places)

    # -- one place after the other --------------------------------------------------------------
    def timer(self) -> None:
        node = self._node
        if node.phase != ClusterState.RUNNING or self._asked is not None:
            return
        due = [place for place, at in self.places.items() if at <= node.now]
        for place in due[:LOOK]:
            row = self._row(place)
            if row not in node.writable:
                self._forget(place)
            elif not self._is_here(row):
                self.places[place] = node.now + LATER       # it is being copied
            elif not self._is_broken(place, row):
                self._forget(place)
            elif self._was_packed(place, row):
                self.places[place] = node.now + LATER       # if it can't be removed now
                self._replace(place, row, [])
            elif self._ask(place, row):
                return
        if self.places:
            node.set_timer(MEND, max(node.now + SOON, min(self.places.values())))

    def _is_here(self, row: int) -> bool:
        return row in self._node.readable or row in self._node.filling.copied

    def _is_broken(self, place: Place, row: int) -> bool:
        """Still, and is it still there?"""
        tid, oid = place
        engine, partitions = self._node.engine, self._node.partitions
        try:
            if oid is None:
                engine.transactions(tid, tid + 1, partitions, (row,), 1, 1)
            else:
                engine.records(tid, oid - 1 if oid else None, tid + 1, partitions, (row,), 1, 1)
        except BrokenData as error:
            return error.position in (None, place)
        return False

    def _was_packed(self, place: Place, row: int) -> bool:
        """Is it what a pack has removed elsewhere, and had to leave here?  A later revision shows
        it: one of before the pack, or that the object was collected, as far as that counts."""
        node, (tid, oid) = self._node, place
        pack = node.table.last_pack
        if not pack.tid:                # an adopted pack removes nothing
            return False
        if oid is None or tid >= max(pack.tid, pack.collected) or node.packing.lacks([row]):
            return False
        try:
            last, = node.engine.outlines([(oid, pack.collected + 1)])
            if last is not None and last.tid > tid and _is_collected(last):
                return True
            last, = node.engine.outlines([(oid, pack.tid + 1)])
            while last is not None and last.tid > tid and _is_collected(last):
                # All others still have what was there before.
                last, = node.engine.outlines([(oid, last.tid)])
        except BrokenData:
            return False
        return last is not None and last.tid > tid

    def _forget(self, place: Place) -> None:
        del self.places[place]
        self._since.pop(place, None)
        self._without.pop(place, None)
        self._keep()
        self._node.conditions.mended(place)
        self._node.packing.mended()
        self._node.filling.tell(self._node)

    def _ask(self, place: Place, row: int) -> bool:
        """Returns whether anybody was asked."""
        node = self._node
        links = node.filling.sources.links
        others = [id for id in node.table.readable[row] if id != node.id]
        peers = [peer for id in others if (peer := links.reach(node, id)) is not None]
        if len(peers) < len(others) and (
                node.now < self._since.setdefault(place, node.now) + CONNECT):
            self.places[place] = node.now + SOON
            return False
        self._since.pop(place, None)
        self.places[place] = node.now + (LATER if len(peers) == len(others) else CONNECT)
        if not peers:
            self._give_up(place, {})
            return False
        tid, oid = place
        packet: Any = ListTransactions(tid, tid + 1, (row,)) if oid is None else ListRecords(
            tid, oid - 1 if oid else None, tid + 1, (row,), node.table.last_pack)
        self._asked = place
        Gathering(node, dict.fromkeys(peers, packet),
                  lambda node, answers: self._answered(place, packet, answers))
        return True

    def _answered(self, place: Place, packet: Any, answers: dict[Any, Any]) -> None:
        if self._asked != place:
            return                      # the primary was lost meanwhile
        self._asked = None
        node = self._node
        there = {peer.id: _of(place, answer) for peer, answer in answers.items() if (
            type(answer) is packet.Answer and wrong_with(answer, packet, node.partitions) is None)}
        found = set(there.values())
        found.discard(None)
        row = self._row(place)
        if len(found) == 1 and self._is_here(row) and (
                node.transactions.locked_below(place[0] + 1) is None):
            self._remember(place, row, there)
            self._replace(place, row, list(found))
        if place in self.places:
            self._give_up(place, answers)
        self.begin()

    def _remember(self, place: Place, row: int, there: dict[str, Any]) -> None:
        """Unless all others were heard, this storage is no witness for the one that had it: who
        comes back may have something else."""
        if len(there) + 1 < len(self._node.table.rows[row]):
            origins, tid = self._node.filling.origins, place[0]
            source = next(id for id, found in there.items() if found is not None)
            origins.copied([row], source, tid, tid)
            if row in self._node.readable:          # else that is told when it can be read
                origins.tell([row])

    def _give_up(self, place: Place, answers: dict[Any, Any]) -> None:
        """For now.  The row may be read without it, and copies may go that have said that they do
        not have it either."""
        self._without[place] = {peer.id for peer, answer in answers.items() if (
            answer.error == ErrorCode.BROKEN_DATA if type(answer) is Error
            else answer is not None and _of(place, answer) is None)}
        self._node.conditions.tell()
        self._node.filling.tell(self._node)

    def _replace(self, place: Place, row: int, found: list[Any]) -> None:
        """By one that is whole, or by nothing."""
        node, (tid, oid) = self._node, place
        engine = node.engine
        size = 0 if oid is None else sum([len(it.data or b'') for it in found])
        if not engine.promise(COPIED, size, len(found)):
            return
        try:
            if oid is None:
                engine.replace_transactions(tid, tid + 1, node.partitions, (row,), found)
            else:
                engine.replace_records(before(tid, oid - 1 if oid else None), (tid, oid),
                                       node.partitions, (row,), found)
        except BrokenData as error:
            self._hopeless.add(row)     # the next check has the row copied
            node.conditions.broken(error)
            return
        node.log('%s is %s', _text(place), 'repaired' if found else 'removed: no other copy has it')
        self._forget(place)


def _is_collected(revision: Outline) -> bool:
    """Has a pack found that nothing refers to the object?"""
    return not revision.has_data and revision.encoding == Encoding.COLLECTED


def _of(place: Place, answer: Any) -> Any:
    """What stands there, or None."""
    tid, oid = place
    if oid is None:
        return answer.transactions[0] if answer.transactions else None
    first = answer.records[0] if answer.records else None
    return first if first is not None and (first.tid, first.oid) == place else None


def _text(place: Place) -> str:
    tid, oid = place
    return ('transaction %#x' % tid if oid is None else 'object %#x at %#x' % (oid, tid))
