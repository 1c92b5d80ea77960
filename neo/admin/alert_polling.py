"""Checks the cluster periodically, hands alerts over for delivery, and reports those delivered."""
from collections import deque
from collections.abc import Callable
from logging import WARNING

from ..cluster.monitoring.machines import machine_names
from ..protocol.limits import MAX_SENT_ALERTS
from .alert_timing import Alert, Alerts
from .node import Admin

INTERVAL = 5.0                  # seconds between checks of the cluster
TIMER = 'alerts'
IsDelivered = Callable[[], bool]


class Watch:
    """`send(text)` begins a delivery.  `host` names this machine until the primary does."""

    def __init__(self, node: Admin, destination: int, send: Callable[[str], IsDelivered],
                 host: str) -> None:
        self._alerts, self._send = Alerts(destination), send
        self._machine = node.topology or host
        self._undelivered: deque[tuple[Alert, IsDelivered]] = deque(maxlen=MAX_SENT_ALERTS)
        node.has_alerts, node.sent_alerts.destination = True, destination
        node.set_timer(TIMER, 0., self._check)

    def _check(self, node: Admin) -> None:
        node.set_timer(TIMER, node.now + INTERVAL, self._check)
        sent, description = node.sent_alerts, node.latest()
        for alert, is_delivered in list(self._undelivered):
            if is_delivered():
                self._undelivered.remove((alert, is_delivered))
                sent.delivered(alert.records)
                sent.report(node.primary)
        self._alerts.learn(node.now, sent.alerts)
        self._machine = machine_names(description.nodes).get(node.id, self._machine)
        interrupted, node.interrupted = node.interrupted, set()
        begun, node.begun = node.begun, set()
        due = self._alerts.check(node.now, description, 'the admin node %s on %s' % (
            node.id or node.name, self._machine), sent.rank, interrupted, begun)
        if due is not None:
            node.log('alert: %s', due.text.partition('\n')[0], level=WARNING)
            self._undelivered.append((due, self._send(due.text)))
