"""Checks the cluster periodically, hands alerts over for delivery, and reports those delivered."""
from collections import deque
from collections.abc import Callable, Sequence
from logging import WARNING
from typing import Protocol

from ..cluster.monitoring.machines import machine_names
from ..cluster.monitoring.problems import UNDELIVERED, replaced
from ..protocol.limits import MAX_SENT_ALERTS
from ..protocol.types import Delivery
from .alert_testing import RecentTests, Test
from .alert_text import compose_test, site_name, with_site
from .alert_timing import Alert, Alerts
from .node import Admin

INTERVAL = 5.0                  # seconds between checks of the cluster
TIMER = 'alerts'
IsDelivered = Callable[[], bool]


class Channel(Protocol):
    name: str
    failure: str                # why its last attempt failed, or ''

    def test(self, text: str) -> Callable[[], Delivery]:
        """Begin a single attempt."""


class Watch:
    """`send(alert)` begins a delivery through the `channels`.  `host` names this machine until the
    primary does."""

    def __init__(self, node: Admin, destination: int, send: Callable[[Alert], IsDelivered],
                 host: str, channels: Sequence[Channel] = ()) -> None:
        self._node = node
        self._alerts, self._send = Alerts(destination), send
        self._channels = channels
        self._machine = node.topology or host
        self._site = site_name([master for master, _ in node.seek.given], host)
        self._is_staging = False
        self._undelivered: deque[tuple[Alert, IsDelivered]] = deque(maxlen=MAX_SENT_ALERTS)
        self.tests = RecentTests(self._begin_test)
        node.alert_watch = self
        node.has_alerts, node.sent_alerts.destination = True, destination
        node.set_timer(TIMER, 0., self._check)

    @property
    def sender(self) -> str:
        return '%s on %s' % (self._node.id or self._node.name, self._machine)

    def _check(self, node: Admin) -> None:
        node.set_timer(TIMER, node.next_tick(INTERVAL), self._check)
        self.report_failures()
        sent, description = node.sent_alerts, node.latest()
        for alert, is_delivered in list(self._undelivered):
            if is_delivered():
                self._undelivered.remove((alert, is_delivered))
                sent.delivered(alert.records)
                sent.report(node.primary)
        self._alerts.learn(node.now, sent.alerts)
        self._update_names()
        interrupted, node.interrupted = node.interrupted, set()
        begun, node.begun = node.begun, set()
        due = self._alerts.check(node.now, description, 'the admin node ' + self.sender, sent.rank,
                                 interrupted, begun)
        if due is not None:
            due = due._replace(text=with_site(due.text, self._site, self._is_staging))
            node.log('alert: %s', due.text.partition('\n')[0], level=WARNING)
            self._undelivered.append((due, self._send(due)))

    def _update_names(self) -> None:
        """Keep the last known ones during an outage, when the primary does not give them."""
        node = self._node
        self._machine = machine_names(node.nodes.values()).get(node.id, self._machine)
        if node.is_served() and node.has_current_ids and node.ids is not None:
            self._is_staging = node.ids.staging is not None

    def _begin_test(self) -> Test:
        self._update_names()
        text = compose_test(self._node.cluster, 'the admin node ' + self.sender)
        text = with_site(text, self._site, self._is_staging)
        self._node.log('alert: %s', text.partition('\n')[0])
        return [channel.test(text) for channel in self._channels]

    def report_failures(self) -> None:
        """Show in the status which channels fail."""
        node = self._node
        found = [UNDELIVERED.problem(channel=channel.name, cause=cause)
                 for channel in self._channels if (cause := channel.failure)]
        if found != [problem for problem in node.problems if problem.kind == UNDELIVERED.name]:
            node.problems = replaced(node.problems, UNDELIVERED, found)
            node.tell_condition()
