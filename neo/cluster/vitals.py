"""What a daemon says of its process: its release, since when it runs, and what it uses."""
from typing import Any

from ..protocol.packets import TellVitals
from ..protocol.types import NodeKind, Vitals
from .node import Node, Peer, handles


def vitals_of(node: Node) -> Vitals | None:
    """None: nobody measures it."""
    meter = node.meter
    if meter is None:
        return None
    return Vitals(node.id, meter.release, int((meter.now() - meter.started) * 1e6),
                  int(meter.processor() * 1e6), meter.memory(), *node.disk())


@handles(TellVitals, sender=NodeKind.MASTER)
def tell_vitals(node: Any, peer: Peer, packet: TellVitals, request_id: int) -> None:
    node.answer(peer, request_id, TellVitals.Answer(vitals_of(node)))
