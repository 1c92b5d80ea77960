"""Progress that the primary leaves with the storages for its successors
(docs/design/policies.md)."""

from ..cluster.nodes.node import Node, Peer
from ..cluster.nodes.note_merging import merged
from ..protocol.packets import KeepNotes
from ..protocol.types import Note, NodeKind
from .leading.candidate import Candidate
from .members import Members

Record = tuple[tuple[str, ...], tuple[int, ...]]        # texts and numbers


class Notes:
    """A note is a few numbers under a name.  It costs no table and no fsync, so a successor may
    find an older version of it, or none: readers must validate it, and stay safe without it."""

    def __init__(self, node: Node, members: Members, candidate: Candidate) -> None:
        self._node, self._members, self._candidate = node, members, candidate
        self._notes: dict[str, Note] = {}

    def get(self, name: str) -> tuple[int, ...]:
        return self._notes[name].numbers if name in self._notes else ()

    def texts(self, name: str) -> tuple[str, ...]:
        return self._notes[name].texts if name in self._notes else ()

    def records(self, name: str, texts: int, numbers: int) -> list[Record]:
        """Return a note as records of so many texts and numbers."""
        note = self._notes.get(name)
        return [] if note is None else list(zip(zip(*[iter(note.texts)] * texts),
                                                zip(*[iter(note.numbers)] * numbers)))

    def put_records(self, name: str, records: list[Record]) -> None:
        self.put(name, *[number for _, numbers in records for number in numbers],
                 texts=tuple([text for texts, _ in records for text in texts]))

    def put(self, name: str, *numbers: int, texts: tuple[str, ...] = ()) -> None:
        term, previous = self._candidate.term, self._notes.get(name)
        if (numbers, texts) == ((previous.numbers, previous.texts) if previous else ((), ())):
            return
        serial = previous.serial + 1 if previous and previous.term == term else 0
        note = self._notes[name] = Note(name, term, serial, numbers, texts)
        for peer in self._members.obedient():
            if peer.kind == NodeKind.STORAGE:
                self._node.send(peer, KeepNotes((note,)))

    def learn(self, notes: tuple[Note, ...]) -> None:
        """Adopt the notes of earlier terms, unless newer versions are known."""
        earlier = [note for note in notes if note.term < self._candidate.term]
        self._notes = merged(self._notes, earlier)

    def send_to(self, storage: Peer) -> None:
        if self._notes:
            self._node.send(storage, KeepNotes(tuple(self._notes.values())))
