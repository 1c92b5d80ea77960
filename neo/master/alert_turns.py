"""Whose turn it is to send an alert, and which alerts the admin nodes have delivered, so that they
send each only once, and remember it after a restart (docs/design/operators.md)."""
from collections.abc import Callable

from ..cluster.ids import node_order
from ..cluster.monitoring.alert_merging import merged
from ..cluster.nodes.node import Node, Peer
from ..cluster.notes.declared import ALERTS, Alert
from ..protocol.packets import AlertsKnown, AlertsSent
from ..protocol.types import SentAlert
from .notes import Notes


class SentAlerts:
    """`on_change()` is called when there is something to save."""

    def __init__(self, node: Node, on_change: Callable[[], None]) -> None:
        self._node, self._on_change = node, on_change
        self._alerts: tuple[SentAlert, ...] = ()
        self._destinations: dict[Peer, int] = {}        # of the admin nodes that send alerts
        self._announced: dict[Peer, AlertsKnown] = {}

    def report(self, peer: Peer, packet: AlertsSent) -> None:
        self._destinations[peer] = packet.destination
        self._merge([alert for alert in packet.alerts if alert.destination == packet.destination])

    def lost(self, peer: Peer) -> None:
        if self._destinations.pop(peer, None) is not None:
            del self._announced[peer]
            self._announce()

    def _merge(self, alerts: list[SentAlert]) -> None:
        before, self._alerts = self._alerts, merged(self._alerts, alerts)
        self._announce()
        if before != self._alerts:
            self._on_change()

    def _announce(self) -> None:
        ranks: dict[int, int] = {}
        for peer in sorted(self._destinations, key=lambda peer: node_order(peer.id)):
            destination = self._destinations[peer]
            rank = ranks[destination] = ranks.get(destination, -1) + 1
            packet = AlertsKnown(rank, tuple([alert for alert in self._alerts
                                              if alert.destination == destination]))
            if packet != self._announced.get(peer):
                self._announced[peer] = packet
                self._node.send(peer, packet)

    def save(self, notes: Notes) -> None:
        notes.put(ALERTS, *[Alert(*alert) for alert in self._alerts])

    def load(self, notes: Notes) -> None:
        self._merge([SentAlert(*alert) for alert in notes.read(ALERTS)])
