"""Keeps the list of objects that the last automatic collection found unreferenced."""
from ..cluster.nodes.node import Peer, handles
from ..protocol.packets import FetchCandidates, KeepCandidates
from ..protocol.types import Candidates, ClusterState, NodeKind
from .base import StorageBase
from .engine.interface import BrokenData

CANDIDATES = 'garbage'          # a named value outside State: older releases ignore it


@handles(KeepCandidates, sender=NodeKind.CLIENT, phase=ClusterState.RUNNING)
def keep(node: StorageBase, peer: Peer, packet: KeepCandidates, request_id: int) -> None:
    node.engine.put(CANDIDATES, tuple(packet.candidates))
    node.durable()
    node.answer(peer, request_id, KeepCandidates.Answer())


@handles(FetchCandidates, sender=NodeKind.CLIENT, phase=ClusterState.RUNNING)
def fetch(node: StorageBase, peer: Peer, packet: FetchCandidates, request_id: int) -> None:
    try:
        kept = node.engine.get(CANDIDATES)
    except BrokenData:                  # the next list replaces it
        kept = None
    found = None if kept is None else Candidates.of(kept)
    node.answer(peer, request_id, FetchCandidates.Answer(
        found if found is not None and found.key == packet.key else None))
