"""Shows the running primary to the oracles of a bypass (docs/design/slow-machines.md)."""
from collections.abc import Callable
from typing import Any

from ..protocol.types import NodeKind

INTERVAL = .1                   # seconds between two looks while nothing changes
LONGEST_STEP = 1.0              # seconds: a primary that is silent for longer cannot act

Observer = Callable[[Any, float], None]


class BypassWatch:
    """Calls each `observer(primary, seconds)`, with the time that has passed since the last call.

    It looks when the primary sends a packet, which the probes make it do twice a second.  So it
    adds no event to a run, and sees each change in the turn that makes it."""

    def __init__(self, sim: Any) -> None:
        self._sim = sim
        self.observers: list[Observer] = []
        self._looked = 0.0
        self._seen: object = None
        sim.world.packet_oracles.append(self._on_packet)

    def _on_packet(self, sender: Any, receiver: Any, packet: Any, request_id: int) -> None:
        node = sender.node
        if node.kind != NodeKind.MASTER or node.serving is None:
            return
        now = self._sim.world.now
        state = node.announcements.bypassed, node.tables.in_force.key
        if state == self._seen and now < self._looked + INTERVAL:
            return
        if node is not self._sim.primary():
            return
        seconds = min(now - self._looked, LONGEST_STEP)
        self._looked = now
        self._seen = state
        for observer in self.observers:
            observer(node, seconds)


def storage_machines(sim: Any) -> dict[str, Any]:
    """Return the Machines by the id on their disks, which need not match their names."""
    machines = [sim.world.machines[name] for name in sim.storage_names]
    return {machine.disk.id(): machine for machine in machines}
