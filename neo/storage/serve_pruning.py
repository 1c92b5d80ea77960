"""The primary's requests in a round of pruning (pruning.py)."""
from ..cluster.nodes.node import Peer, handles
from ..protocol.packets import FindRecorded, ListEmptied, Prune, PrunedUpTo, SurveyPruning
from ..protocol.types import ClusterState, NodeKind
from .base import StorageBase
from .pruning import Pruner, Step
from .serve_master import obeyed


class Pruned(StorageBase):
    pruner: Pruner


@handles(SurveyPruning, sender=NodeKind.MASTER, phase=ClusterState.RUNNING)
def survey_pruning(node: Pruned, peer: Peer, packet: SurveyPruning, request_id: int) -> None:
    obeyed(node, peer)
    node.answer(peer, request_id, node.pruner.survey(packet.upto))


@handles(ListEmptied, FindRecorded, Prune, sender=NodeKind.MASTER, phase=ClusterState.RUNNING)
def pruning_step(node: Pruned, peer: Peer, packet: Step, request_id: int) -> None:
    obeyed(node, peer)
    node.pruner.request(peer, request_id, packet)


@handles(PrunedUpTo, sender=NodeKind.MASTER)
def pruned_up_to(node: Pruned, peer: Peer, packet: PrunedUpTo, request_id: int) -> None:
    if peer is node.master and node.phase == ClusterState.RUNNING:
        node.pruner.confirm(packet)
