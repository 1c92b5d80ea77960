"""Giving what the database does not use back to the file system, when the operator says so."""
from ..cluster.formatting import size_text
from ..cluster.nodes.node import handles
from ..protocol.packets import Shrink
from ..protocol.types import ClusterState, NodeKind
from .serve_master import obeyed

SHRINK = 'shrink'               # name of this background work


@handles(Shrink, sender=NodeKind.MASTER, phase=ClusterState.RUNNING)
def shrink(node, peer, packet, request_id):
    obeyed(node, peer)
    unused = node.engine.unused()
    if unused:
        node.log('shrinking the database: it has %s of unused space', size_text(unused))
        node.want_slices(SHRINK)
    else:
        node.log('the database has no space to release')
        node.engine.shrink(0)           # its log may still hold what was removed
    node.answer(peer, request_id, Shrink.Answer(
        'releasing %s' % size_text(unused) if unused else 'there is nothing to release'))


def slice(node, amount):
    if not node.engine.shrink(amount):
        node.no_slices(SHRINK)
        node.log('the database has shrunk')
    if node.engine.changed:
        node.durable()
