"""What an admin node knows of the alerts that it, or another with the same destination, has
delivered (docs/design/operators.md)."""
from collections.abc import Iterable
from typing import Protocol

from ..cluster.monitoring.alert_merging import merged
from ..cluster.nodes.node import Node, Peer, handles
from ..protocol.packets import AlertsKnown, AlertsSent
from ..protocol.types import MAX_TIME, NodeKind, SentAlert


class SentAlerts:

    def __init__(self, node: Node) -> None:
        self._node = node
        self.destination: int | None = None     # None: this node sends no alerts
        self.alerts: tuple[SentAlert, ...] = ()
        self.rank = 0                           # how many other admin nodes send before this one

    def add(self, alerts: Iterable[SentAlert]) -> None:
        self.alerts = merged(self.alerts, alerts)

    def delivered(self, alerts: Iterable[SentAlert]) -> None:
        """Record an alert as the latest, even if newer ones have overtaken it: it is what the
        operator has read last, so it has to be corrected if it is out of date."""
        times = {(alert.subject, alert.kind): min(alert.time + 1, MAX_TIME)
                 for alert in self.alerts}
        self.add([alert._replace(time=max(alert.time, times.get((alert.subject, alert.kind), 0)))
                  for alert in alerts])

    def report(self, primary: Peer | None) -> None:
        if primary is not None and self.destination is not None:
            self._node.send(primary, AlertsSent(self.destination, self.alerts))


class Alerter(Protocol):
    sent_alerts: SentAlerts


@handles(AlertsKnown, sender=NodeKind.MASTER)
def alerts_known(admin: Alerter, peer: Peer, packet: AlertsKnown, request_id: int) -> None:
    sent = admin.sent_alerts
    sent.rank = packet.rank
    sent.add([alert for alert in packet.alerts if alert.destination == sent.destination])
