"""The result of `Storage.statistics`.  No lock is taken, so figures may be slightly out of step."""
from itertools import accumulate
from typing import Any

from ..cluster.monitoring.activity import Histogram, quantile
from ..protocol.types import BOUNDS
from .session.access import Session


def statistics(session: Session) -> dict[str, Any]:
    core = session.core
    done, primary = core.activity, core.primary if session.threads.end is None else None
    return {
        'cluster': core.cluster,
        'connected': primary is not None,
        'since': (core.seek if primary is None else primary).since,
        'primary': None if primary is None else primary.id,
        'reconnections': max(0, done.connections - 1),
        'commits': durations(done.commits),
        'reads': durations(done.reads),
        'conflicts': done.conflicts,
        'retries': done.retries,
        'reservations': {
            'granted': done.reservations_granted,
            'missed': done.reservations_missed,
            'expired': done.reservations_expired,
        },
        'unreserved_retries': core.reservations.missed.statistics(),
        'reservation_waits': durations(done.reservation_waits),
        'bytes_written': done.written,
        'cache': core.cache.statistics(),
    }


def durations(histogram: Histogram) -> dict[str, Any]:
    packed = histogram.pack()
    return {
        'count': sum(packed.counts),
        'seconds': packed.microseconds / 1e6,
        'p50': quantile(packed, .5),
        'p99': quantile(packed, .99),
        'buckets': dict(zip(BOUNDS, accumulate(packed.counts))),
    }
