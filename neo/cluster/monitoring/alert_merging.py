"""Which record of a delivered alert counts (docs/design/operators.md)."""
from collections.abc import Iterable

from ...protocol.limits import MAX_SENT_ALERTS
from ...protocol.types import SentAlert


def merged(*groups: Iterable[SentAlert]) -> tuple[SentAlert, ...]:
    """Return the latest record of each problem and destination.  Of too many records, those of
    resolved problems are dropped first."""
    alerts = [alert for group in groups for alert in group]
    ordered = sorted(alerts, key=lambda alert: (alert.time, alert))
    latest = {(alert.destination, alert.subject, alert.kind): alert for alert in ordered}
    return tuple(sorted(latest.values(), key=lambda alert: (alert.is_open, alert.time, alert))
                 [-MAX_SENT_ALERTS:])
