"""Which record of a delivered alert counts (docs/design/operators.md)."""
from collections.abc import Iterable

from ...protocol.limits import MAX_SENT_ALERTS
from ...protocol.types import SentAlert


def merged(*groups: Iterable[SentAlert]) -> tuple[SentAlert, ...]:
    """Return the latest record of each problem and destination.  Of too many records, those of
    resolved problems are dropped first."""
    ordered = sorted([it for group in groups for it in group], key=lambda it: (it.time, it))
    latest = {(it.destination, it.subject, it.kind): it for it in ordered}
    return tuple(sorted(latest.values(), key=lambda it: (it.is_open, it.time, it))
                 [-MAX_SENT_ALERTS:])
