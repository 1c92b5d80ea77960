"""The comparison of one partition, in ranges that end at each corrupt record."""
import logging
from collections.abc import Callable

from ....cluster.nodes.node import Node, Peer
from ....protocol.limits import OUTVOTED_AT_ONCE
from ....protocol.packets import Digest, ListEntries, Outvoted
from ....protocol.types import MAX_TID, RecordPosition
from ...members import Members
from ...tables import Tables
from .entries import Entries, Place
from .requests import Answers, Requests
from .verdict import NOTHING, Origins, verdict

TOO_MANY = 500                  # corrupt records after which a partition is replicated instead
PATIENCE = 5.0                  # seconds that a check waits for the repair of a record


class Task:
    """A partition to compare, from tid `start` to `last` inclusive, or to the last acknowledged
    one.  `reference` is the storage with the correct copy, or None.  `ordered` is true for an
    operator's command, and false if, for example, a client found corruption there.
    `before_removal` is true if a copy is to be removed afterwards."""

    __slots__ = 'row', 'reference', 'start', 'last', 'ordered', 'before_removal', 'attempts'

    def __init__(self, partition: int, reference: str | None = None, start: int = 0,
                 last: int = MAX_TID, ordered: bool = True, before_removal: bool = False) -> None:
        self.row, self.reference = partition, reference
        self.start, self.last, self.ordered = start, last, ordered
        self.before_removal, self.attempts = before_removal, 0

    @property
    def is_whole(self) -> bool:
        return self.start == 0 and self.last >= MAX_TID


def readable_peers(members: Members, tables: Tables, partition: int) -> dict[str, Peer]:
    storages = members.storages
    return {id: storages[id] for id in tables.in_force.readable[partition] if id in storages}


class Comparison:
    """Finds the wrong copies among the readable ones.  The task's reference is correct up to the
    tid `said`."""

    def __init__(self, node: Node, members: Members, tables: Tables, task: Task,
                 said: int = 0) -> None:
        self._node, self._members, self._tables, self.task = node, members, tables, task
        self.peers = readable_peers(members, tables, task.row)
        # The reference is right before this.
        self.known = RecordPosition(0 if task.reference is None else said + 1, None)
        self.metadata = True
        self.start = self.stop = self.end = RecordPosition(0, None)
        self._answers: dict[str, Digest.Answer] = {}
        self.bad: set[str] = set()      # storages whose copy is wrong
        self.unclear = False            # copies differ, and the correct one is undecidable
        self.mended: set[str] = set()   # storages that had corrupt records
        self.broken: set[str] = set()   # those that still have: they reach no intact copy
        self._mended = 0                # how many records that were
        self._until: float | None = None    # deadline for the repair of the record at `start`

    def has_changed(self) -> bool:
        """Return whether the readable cells differ from those being compared."""
        return self.peers != readable_peers(self._members, self._tables, self.task.row)

    def begin(self, metadata: bool, start: RecordPosition, end: RecordPosition) -> None:
        """Set what the following steps compare."""
        self.metadata, self.start, self.end = metadata, start, end

    @property
    def ended(self) -> bool:
        return self.start.place >= self.end.place

    def step(self, requests: Requests, done: Callable[[bool], None]) -> None:
        """Compare the next range, as far as all storages get.  Call `done(True)` if it must be
        compared again, after a repair."""
        self._requests, self._done, self._answers = requests, done, {}
        self.stop = self.known if self._is_known() and self.known.place < self.end.place else (
            self.end)
        self._ask(list(self.peers))

    def end_step(self) -> None:
        """Drop the references to the caller of `step`, which refers to this comparison."""
        del self._requests, self._done

    def _is_known(self) -> bool:
        return self.start.place < self.known.place

    def _ask(self, ids: list[str]) -> None:
        packet = Digest(self.task.row, self.metadata, self.start, self.stop)
        self._requests.ask({self.peers[id]: packet for id in ids}, self._align)

    def _align(self, answers: Answers) -> None:
        """Make all digests end where the shortest does, then judge the range."""
        answers = self._answers = self._answers | answers
        positions = [answer.next for answer in answers.values()]
        self.stop = min(positions, key=lambda position: position.place)
        further = [id for id, answer in answers.items() if answer.next.place > self.stop.place]
        if further:
            self._ask(further)
        elif len({answer.digest for answer in answers.values()}) > 1 and self._needs_entries():
            Entries(self._requests, self.peers,
                    ListEntries(self.task.row, self.metadata, self.start, self.stop), answers,
                    lambda: self._tables.newest.pruned, self._storages()).ask(self._listed)
        else:
            self._judge(None)

    def _storages(self) -> list[Peer]:
        readers = self._tables.in_force.readers()
        return [peer for id, peer in self._members.storages.items() if id in readers]

    def _needs_entries(self) -> bool:
        """Return whether copies may differ in the metadata of emptied transactions only."""
        pruned = self._tables.newest.pruned
        return self.metadata and pruned > 0 and self.start.tid <= pruned and self._can_list()

    def _can_list(self) -> bool:
        return not all(answer.broken for answer in self._answers.values())

    def _listed(self, entries: Entries) -> None:
        self._answers = entries.digests()
        self._judge(entries)

    def _origins(self) -> Origins:
        return {id: peer.data.origins.get(self.task.row, NOTHING)
                for id, peer in self.peers.items()}

    def _judge(self, entries: Entries | None) -> None:
        wrong = verdict(self._answers, self.task.reference if self._is_known() else None,
                        self._origins(), (self.start.tid, self.stop.tid))
        mending = {id for id, answer in self._answers.items() if answer.broken and answer.mends}
        if mending and self._mended < TOO_MANY:
            self.mended |= mending
            # Even if undecidable: a repair removes what a pack has removed elsewhere.
            if mending - self.broken and self._waits():
                return
            self.broken |= mending
            if mending == self._answers.keys():
                wrong = set()           # reported as corrupt everywhere, whichever is correct
            else:
                wrong = wrong and wrong - mending
        self.unclear |= wrong is None
        self.bad |= wrong or set()
        self._mended += self._until is not None
        self._advance()

    def _waits(self) -> bool:
        """Have the same range compared again, and return True, unless the repair has timed out."""
        if self._until is None:
            self._until = self._node.now + PATIENCE
        if self._node.now >= self._until:
            return False
        self._done(True)
        return True

    def _advance(self) -> None:
        self.start, self._until = self.stop, None
        self._done(False)


class RepairingComparison(Comparison):
    """Finds no copy wrong as a whole: it has single records fetched from the majority, and leaves
    the rest to the operator.  So it never takes a copy, or any record, away."""

    _outvoted: int | None = None        # entries in the range that are left to fetch
    _explained = False                  # the log names a difference between the copies

    def _needs_entries(self) -> bool:
        if super()._needs_entries():
            return True
        would_help = len(self.peers) > 2 or not self._explained
        return would_help and not any(answer.broken for answer in self._answers.values())

    def _judge(self, entries: Entries | None) -> None:
        corrupt = {id for id, answer in self._answers.items() if answer.broken}
        if corrupt:
            self.mended |= corrupt
            if corrupt - self.broken and self._waits():
                return
            self.broken |= corrupt
        elif len({answer.digest for answer in self._answers.values()}) > 1:
            if entries is not None and len(self.peers) > 2:
                self._fetch(entries.outvoted(self._origins()))
            # Also without a fetch: a storage may be about to finish a pack after a repair.
            if (self._outvoted or not (self.unclear or self.broken)) and self._waits():
                return
            # A pack leaves records near a corrupt one, so the copies are bound to differ.
            corrupt = {id for id, peer in self.peers.items() if self.task.row in peer.data.lacks}
            self.broken |= corrupt
            self.unclear |= not corrupt or self.task.before_removal
            if self.unclear and entries is not None and not self._explained:
                self._explained = True
                self._node.log('partition %d: the first difference between its copies: %s',
                               self.task.row, entries.differences(), level=logging.ERROR)
        self._outvoted = None
        self._advance()

    def _fetch(self, outvoted: dict[str, list[Place]]) -> None:
        """Have storages fetch these entries, some at a time, for as long as they get fewer."""
        left = sum(map(len, outvoted.values()))
        if self._outvoted is not None and left >= self._outvoted:
            return
        for id, places in outvoted.items():
            if id not in self.mended:
                self.mended.add(id)
                self._node.log('partition %d on %s differs from most other copies: fetching %d'
                               ' records from them', self.task.row, id, len(places))
            self._until = None
            self._node.send(self.peers[id], Outvoted(
                tuple([RecordPosition(*place) for place in places[:OUTVOTED_AT_ONCE]])))
        self._outvoted = left
