"""Runs the alerts of an admin node over described clusters, in virtual time."""
from typing import Any

from neo.admin.alert_timing import MOST_OVER, OVER, RELEARNED, Alert, Alerts
from neo.cluster.monitoring.alert_merging import merged
from neo.protocol.types import SentAlert

from ..cluster.test_health import described

STEP = 5
LONG_STEP = 60          # once the short delays after a change have passed


def subject(text: str) -> str:
    assert text.startswith('[NEO test] ')
    return text.partition('\n')[0].removeprefix('[NEO test] ')


class Clock:
    def __init__(self) -> None:
        self.alerts, self.now = Alerts(), 0.0

    def check(self, interrupted: Any = (), begun: Any = (), **options: Any) -> Alert | None:
        return self.alerts.check(self.now, described(**options), '', 0, interrupted, begun)

    def told(self, seconds: float, **options: Any) -> list[str]:
        """The first lines, while the cluster is like this."""
        texts = []
        start = self.now
        end = start + seconds // STEP * STEP
        while self.now < end:
            step = STEP if self.now - start < RELEARNED + OVER else LONG_STEP
            self.now = min(self.now + step, end)
            alert = self.check(**options)
            texts += [subject(alert.text)] if alert else []
        return texts


class Remembering(Clock):
    """Learns what was delivered before each check, as an admin node does."""
    records: tuple[SentAlert, ...] = ()
    delivers = True

    def check(self, interrupted: Any = (), begun: Any = (), **options: Any) -> Alert | None:
        self.alerts.learn(self.now, self.records)
        alert = super().check(interrupted, begun, **options)
        if alert and self.delivers:
            self.records = merged(self.records, alert.records)
        return alert

    def hours_later(self) -> list[str]:
        self.now += 2 * MOST_OVER
        return self.told(2 * OVER)
