"""Corrupt data in a readable partition is repaired in place, record by record
(docs/design/copies.md).

    found     a read, a check or a pack meets corrupt data, and lists its place (damage.py)
    ask       all other reachable copies of the partition for their record at that place
    replace   the record, if theirs matches its checksum and is the same on all of them
    go on     after a large value, with the next corrupt record: a lost file had many

Until then, a reader of that record gets an error, and asks another copy.  A record that the
continuous check finds missing or outvoted is fetched in the same way, with one attempt.
"""
from collections.abc import Callable
from typing import Any

from ...cluster.nodes.context import Gathering
from ...cluster.nodes.node import Peer
from ...protocol.packets import Error, ListRecords, ListTransactions
from ...protocol.types import (MAX_TID, ClusterState, Encoding, ErrorCode, StoredMetadata,
                               StoredRecord)
from ..base import StorageBase
from ..commit.transactions import Transactions
from ..conditions import Conditions, broken_text
from ..engine.interface import COPIED, SMALL, UNREADABLE_TTID, BrokenData, Outline, Unreadable
from ..pack_slices import PackSlices
from .damage import REPAIR, SOON, Damage, Place
from .origins import Origins
from .peers.links import Links
from .peers.sources import feeding
from .peers.validation import before, wrong_with
from .watermarks import Cells

BATCH = 20                      # places that are examined in one step
LATER = 30.0                    # seconds until a place is examined again
UNREADABLE = b'\xff' * 16       # a checksum that matches no data
CONNECT = 2.0                   # seconds to wait for the connection to another copy


class Repair:
    """`on_change()` is called when a partition may no longer be held back."""

    def __init__(self, node: StorageBase, transactions: Transactions, damage: Damage,
                 conditions: Conditions, cells: Cells, origins: Origins, links: Links,
                 packing: PackSlices, on_change: Callable[[], None]) -> None:
        self._node, self._transactions, self._damage = node, transactions, damage
        self._conditions, self._cells, self._origins = conditions, cells, origins
        self._links, self._packing, self._on_change = links, packing, on_change
        self._since: dict[Place, float] = {}    # when a place began to wait for connections

    def _read(self, place: Place) -> Any:
        """Return a list that begins with the first entry at or after `place`; raise BrokenData."""
        node, (tid, oid) = self._node, place
        # A corrupt page of the tid index counts as damage of the record before it.  A query for one
        # row would not reach that page.
        rows = 1 if oid is None else 2
        rest = tid + 1, node.placement, (self._damage.partition(place),), rows, 1
        found, _ = node.engine.transactions(tid, *rest) if oid is None else node.engine.records(
            tid, oid - 1 if oid else None, *rest)
        return found

    def stand_in(self, tid: int, oid: int | None = None) -> StoredRecord | StoredMetadata:
        """Return what to store for a record or metadata that is corrupt in the source: the local
        one if it is intact, otherwise one that is corrupt too.  Raise Unreadable."""
        try:
            found = self._read((tid, oid))
        except BrokenData as error:
            if isinstance(error, Unreadable) and error.position == (tid, oid):
                raise
            found = []
        if found and (oid is None or found[0].oid == oid):
            return found[0]
        self._conditions.broken(BrokenData(broken_text(tid, oid), (tid, oid)))
        if oid is None:
            return StoredMetadata(tid, UNREADABLE_TTID, '', b'', b'', b'', ())
        return StoredRecord(oid, tid, 0, UNREADABLE, b'', None)

    def stop(self) -> None:
        """Start over: connections to other storages end with the primary."""
        damage = self._damage
        damage.asked, self._since, damage.missing = None, {}, {}
        damage.places = dict.fromkeys(damage.places, 0.0)

    def compared(self, partitions: set[int]) -> None:
        """Note that these were read completely, so that all their damage is listed."""
        if self._damage.check_ended(partitions):
            self._conditions.forget_destroyed_pages()
        if self._damage.unnamed & partitions:
            self._damage.unnamed -= partitions
            self._damage.save()
            self._conditions.filled(partitions)
            self._conditions.tell()
            self._packing.repaired()

    def replicated(self, partitions: set[int]) -> None:
        """Note that these have caught up, and are readable."""
        damage = self._damage
        damage.hopeless -= partitions
        self.compared(partitions)
        for place in [place for place in damage.places if damage.partition(place) in partitions]:
            if self._is_corrupt(place):
                damage.places[place] = 0.0
            else:
                self._forget(place)
        damage.schedule()

    def holds_back(self, partition: int) -> bool:
        """Return whether a FEEDING copy, which is dropped once this one is readable, may have a
        record that is corrupt here."""
        damage, going = self._damage, feeding(self._node, partition)
        return any(damage.partition(place) == partition and (
            place not in damage.missing or not damage.missing[place].issuperset(going))
            for place in damage.places)

    def outvoted(self, place: Place) -> None:
        """Fetch a record, or metadata, that differs from that of most other copies."""
        if self._is_unlisted(place):    # it could not be written again
            self._conditions.damaged_index(*place)
        elif place not in self._damage.places and self._damage.found(place):
            self._damage.outvoted.add(place)

    def _is_unlisted(self, place: Place) -> bool:
        """Return whether a load finds this record, although a scan in tid order does not."""
        tid, oid = place
        if oid is None:
            return False
        try:
            loaded, = self._node.engine.outlines([(oid, tid + 1)])
            return loaded is not None and loaded.tid == tid and not any(
                record.oid == oid for record in self._read(place))
        except BrokenData:
            return False

    # -- one place after the other --------------------------------------------------------------
    def timer(self) -> None:
        node, damage = self._node, self._damage
        if node.phase != ClusterState.RUNNING or damage.asked is not None:
            return
        due = [place for place, at in damage.places.items() if at <= node.now]
        for place in due[:BATCH]:
            partition = damage.partition(place)
            if partition not in node.writable:
                self._forget(place)
            elif not self._is_here(partition):
                damage.places[place] = node.now + LATER     # it is being replicated
            elif place not in damage.outvoted and not self._is_corrupt(place):
                self._forget(place)
            elif self._was_packed(place, partition) and not self._may_return(place):
                damage.places[place] = node.now + LATER     # in case it cannot be removed now
                self._replace(place, partition, [])
            elif self._ask(place, partition):
                return
        if damage.places:
            node.set_timer(REPAIR, max(node.now + SOON, min(damage.places.values())))

    def _is_here(self, partition: int) -> bool:
        return partition in self._node.readable or partition in self._cells.copied

    def _is_corrupt(self, place: Place) -> bool:
        try:
            self._read(place)
        except BrokenData as error:
            return error.position in (None, place)
        return False

    def _may_return(self, place: Place) -> bool:
        """Return whether only its file is unreadable.  A pack leaves such a record for an undo."""
        try:
            self._read(place)
        except BrokenData as error:
            return isinstance(error, Unreadable)
        return False

    def _was_packed(self, place: Place, partition: int) -> bool:
        """Return whether a pack removed this record elsewhere, and had to leave it here.  A later
        revision proves it: one from before the pack, or a collection that the pack covers."""
        node, (tid, oid) = self._node, place
        pack = node.table.last_pack
        if not pack.tid:                # an adopted pack removes nothing
            return False
        if oid is None or tid >= max(pack.tid, pack.collected) or self._packing.lacks([partition]):
            return False
        try:
            last, = node.engine.outlines([(oid, pack.collected + 1)])
            if last is not None and last.tid > tid and _is_collected(last):
                return True
            last, = node.engine.outlines([(oid, pack.tid + 1)])
            while last is not None and last.tid > tid and _is_collected(last):
                # All other copies still have the revision before it.
                last, = node.engine.outlines([(oid, last.tid)])
        except BrokenData:
            return False
        return last is not None and last.tid > tid

    def _forget(self, place: Place) -> None:
        del self._damage.places[place]
        self._damage.outvoted.discard(place)
        self._since.pop(place, None)
        self._damage.missing.pop(place, None)
        self._damage.save()
        self._conditions.mended(place)
        self._packing.repaired(place)
        self._on_change()

    def _ask(self, place: Place, partition: int) -> bool:
        """Request the record from the other copies; return whether any could be asked."""
        node, places = self._node, self._damage.places
        others = [id for id in node.table.readable[partition] if id != node.id]
        peers = [peer for id in others if (peer := self._links.reach(node, id)) is not None]
        if len(peers) < len(others) and (
                node.now < self._since.setdefault(place, node.now) + CONNECT):
            places[place] = node.now + SOON
            return False
        self._since.pop(place, None)
        places[place] = node.now + (LATER if len(peers) == len(others) else CONNECT)
        if not peers:
            self._postpone(place, {})
            return False
        tid, oid = place
        packet = ListTransactions(tid, tid + 1, (partition,)) if oid is None else ListRecords(
            tid, oid - 1 if oid else None, tid + 1, (partition,), node.table.last_pack)
        self._damage.asked = place
        Gathering(node, dict.fromkeys(peers, packet),
                  lambda node, answers: self._answered(place, packet, answers))
        return True

    def _answered(self, place: Place, packet: Any, answers: dict[Peer, Any]) -> None:
        node, damage = self._node, self._damage
        if damage.asked != place:
            return                      # the primary was lost meanwhile
        damage.asked = None
        damage.schedule()
        there = {peer.id: _of(place, answer) for peer, answer in answers.items() if (
            type(answer) is packet.Answer and wrong_with(answer, packet, node.placement) is None)}
        found = set(there.values()) - {None}
        partition = damage.partition(place)
        if place in damage.outvoted and not self._is_confirmed(place, packet, there):
            found = set()
        if len(found) == 1 and self._is_here(partition) and (
                self._transactions.locked_below(place[0] + 1) is None):
            self._note_origin(place, partition, there)
            self._replace(place, partition, list(found))
        if place in damage.places:
            self._postpone(place, answers)

    def _examine_following(self, place: Place) -> None:
        """If another corrupt record follows closely, repair it at once."""
        node, amounts = self._node, self._node.amounts
        rest = MAX_TID, node.placement, node.readable, amounts.chunk_rows, amounts.chunk
        try:
            _, end = node.engine.records(*place, *rest)
            if end is not None:         # a page ends before a corrupt record
                node.engine.records(end.tid, end.after_oid, *rest)
        except BrokenData as error:
            self._conditions.broken(error)
            node.set_timer(REPAIR, node.now)

    def _is_confirmed(self, place: Place, packet: Any, there: dict[str, Any]) -> bool:
        """Return whether two copies have this record, and no pack has begun since they read it."""
        return sum(copy is not None for copy in there.values()) > 1 and (
            place[1] is None or packet.packed == self._node.table.last_pack)

    def _note_origin(self, place: Place, partition: int, there: dict[str, Any]) -> None:
        """Record the source unless all other copies answered: an absent one may differ, and this
        storage is then no independent witness."""
        if len(there) + 1 < len(self._node.table.rows[partition]):
            source = next(id for id, found in there.items() if found is not None)
            self._origins.copied([partition], source, place[0], place[0])
            if partition in self._node.readable:        # else reported when it becomes readable
                self._origins.report([partition])

    def _postpone(self, place: Place, answers: dict[Peer, Any]) -> None:
        """Let the partition become readable without this record, and let the copies be dropped
        that lack it too."""
        if place in self._damage.outvoted and not self._is_corrupt(place):
            self._forget(place)         # the primary finds that the copies still differ
            return
        self._damage.missing[place] = {peer.id for peer, answer in answers.items() if (
            answer.error == ErrorCode.BROKEN_DATA if type(answer) is Error
            else answer is not None and _of(place, answer) is None)}
        self._conditions.tell()
        self._on_change()

    def _replace(self, place: Place, partition: int, found: list[Any]) -> None:
        """Replace the corrupt record with an intact one, or with nothing."""
        node, (tid, oid) = self._node, place
        engine = node.engine
        size = 0 if oid is None else sum([len(record.data or b'') for record in found])
        if not engine.promise(COPIED, size, len(found), False, () if oid is None else found):
            return
        try:
            if oid is None:
                engine.replace_transactions(tid, tid + 1, node.placement, (partition,), found)
            else:
                engine.replace_records(before(tid, oid - 1 if oid else None), (tid, oid),
                                       node.placement, (partition,), found)
        except BrokenData as error:
            self._damage.hopeless.add(partition)        # the next check has it replicated again
            self._conditions.broken(error)
            return
        if oid is not None:
            self._transactions.current.changed([oid], None)
        node.log('%s was %s', 'transaction %#x' % tid if oid is None else 'object %#x at %#x' % (
            oid, tid), 'repaired' if found else 'removed: no other copy has it')
        self._forget(place)
        if size > SMALL:
            self._examine_following(place)


def _is_collected(revision: Outline) -> bool:
    return not revision.has_data and revision.encoding == Encoding.COLLECTED


def _of(place: Place, answer: Any) -> Any:
    if place[1] is None:
        return answer.transactions[0] if answer.transactions else None
    first = answer.records[0] if answer.records else None
    return first if first is not None and (first.tid, first.oid) == place else None
