"""What a daemon reports about its process: release, uptime and resource usage."""
from ...protocol.packets import TellVitals
from ...protocol.types import NodeKind, Vitals
from ..nodes.node import Node, Peer, handles


def vitals_of(node: Node) -> Vitals | None:
    meter = node.meter
    if meter is None:
        return None
    return Vitals(node.id, meter.release, int((meter.now() - meter.started) * 1e6),
                  int(meter.processor() * 1e6), meter.memory(), *node.disk())


@handles(TellVitals, sender=NodeKind.MASTER)
def report_vitals(node: Node, peer: Peer, packet: TellVitals, request_id: int) -> None:
    step = 0.0 if node.meter is None else node.meter.clock_step()
    node.answer(peer, request_id, TellVitals.Answer(
        vitals_of(node), max(0.0, node.now + step), float(node.followed_time())))
