"""The primary's requests in a round of pruning (pruning.py)."""
from typing import TYPE_CHECKING

from ..cluster.nodes.node import Peer, handles
from ..protocol.packets import FindRecorded, ListEmptied, Prune, PrunedUpTo, SurveyPruning
from ..protocol.types import ClusterState, NodeKind
from .pruning import Step
from .serve_master import obeyed

if TYPE_CHECKING:
    from .node import Storage


@handles(SurveyPruning, sender=NodeKind.MASTER, phase=ClusterState.RUNNING)
def survey_pruning(node: 'Storage', peer: Peer, packet: SurveyPruning, request_id: int) -> None:
    obeyed(node, peer)
    node.answer(peer, request_id, node.pruner.survey(packet.upto))


@handles(ListEmptied, FindRecorded, Prune, sender=NodeKind.MASTER, phase=ClusterState.RUNNING)
def pruning_step(node: 'Storage', peer: Peer, packet: Step, request_id: int) -> None:
    obeyed(node, peer)
    node.pruner.request(peer, request_id, packet)


@handles(PrunedUpTo, sender=NodeKind.MASTER)
def pruned_up_to(node: 'Storage', peer: Peer, packet: PrunedUpTo, request_id: int) -> None:
    if peer is node.master and node.phase == ClusterState.RUNNING:
        node.pruner.confirm(packet)
