"""Keeps the primary's notes for its successors (neo/master/notes.py)."""
from ..cluster.nodes.node import Peer, handles
from ..cluster.notes.declared import EXPOSED_COMMITS, LIFTED_FLOOR
from ..cluster.notes.layout import Content
from ..cluster.notes.merging import merged
from ..cluster.table.floor import floor_of
from ..protocol.packets import KeepNotes
from ..protocol.types import ClusterState, Floor, NodeKind, Note
from .base import StorageBase

NOTES = 'notes'                 # a named value outside State: older releases ignore it


def _kept(node: StorageBase) -> dict[str, Note]:
    return {note.name: note for note in map(Note.of, node.engine.get(NOTES) or ())}


def known_floor(node: StorageBase) -> Floor | None:
    """Return the floor of the committed table, by the notes that are kept here."""
    note = _kept(node).get(LIFTED_FLOOR.name)
    records = [] if note is None else LIFTED_FLOOR.decode(Content(note.numbers, note.texts))
    return floor_of(node.table, next(iter(records), None))


def report_notes(node: StorageBase, master: Peer) -> None:
    if notes := _kept(node):
        node.send(master, KeepNotes(tuple(notes.values())))


@handles(KeepNotes, sender=NodeKind.MASTER)
def keep_notes(node: StorageBase, peer: Peer, packet: KeepNotes, request_id: int) -> None:
    if peer is not node.master:
        return
    # The notes of a new cluster come before its first table, and become durable with it.
    new = list(packet.notes)
    if node.phase != ClusterState.RUNNING and node.state.is_member:
        # Only this one cannot wait: it must be durable once a recovery unlocks these commits.
        new = [note for note in new if note.name == EXPOSED_COMMITS.name]
    kept = _kept(node)
    notes = merged(kept, new)
    if notes != kept:
        node.engine.put(NOTES, tuple(map(tuple, notes.values())))
        node.lazily()
