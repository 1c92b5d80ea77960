"""Which outages a restore outlasts."""
import io

import pytest

from ...cli.progress import Progress
from ...client.exception import ClusterUnavailable, TransactionFailed
from ...copying.patience import INTERRUPTIONS, OUTAGE, RECOVERED, GaveUp, KeepsExiting, Patience
from ...protocol.types import ClusterState
from ...restoring.outage import EXITS, STUCK, Outage
from ..cluster.test_health import described

LOST = TransactionFailed('S1 was lost')
DOWN = ClusterUnavailable('waiting for S1')


class Job:

    def __init__(self) -> None:
        self.now = 0.0
        self.progress = Progress(io.StringIO())
        self.progress.start('copying', 0, 1000, True)
        self._patience = Patience(self.progress, lambda: self.now)

    def fail(self, error: Exception, times: int = 1, every: float = 1) -> None:
        for _ in range(times):
            self.now += every
            self._patience.check(error)


def test_failures_end_a_job_only_if_it_gets_no_further() -> None:
    job = Job()
    for position in 10, 20, 30:
        job.progress.update(position, 1)
        job.fail(LOST, INTERRUPTIONS)
    job.progress.start('copying', 0, 1000, True)        # it resumes at an earlier checkpoint
    job.progress.update(30, 1)
    with pytest.raises(KeepsExiting, match='S1 was lost'):
        job.fail(LOST)


def test_a_job_waits_for_a_reboot_but_not_forever() -> None:
    job = Job()
    job.fail(DOWN, 10, every=OUTAGE / 10)
    job.progress.update(1, 1)
    job.fail(DOWN, 10, every=OUTAGE / 10)
    with pytest.raises(GaveUp, match='no progress for 5 minutes'):
        job.fail(DOWN, every=OUTAGE / 10)


def test_outages_that_are_far_apart_are_counted() -> None:
    job = Job()
    job.fail(DOWN, INTERRUPTIONS, every=RECOVERED + OUTAGE)
    with pytest.raises(KeepsExiting):
        job.fail(DOWN, every=RECOVERED + OUTAGE)


def test_a_truncation_may_take_any_time_unless_it_stops_its_storage() -> None:
    truncating = described(state=ClusterState.VERIFYING)
    waiting = described(state=ClusterState.RECOVERING, down='S2')
    outage = Outage(0)
    now = 0.0
    for _ in range(EXITS - 1):
        now += 10 * OUTAGE
        outage.check(truncating, now)
        outage.check(waiting, now + 1)
        outage.check(waiting, now + 2)
    outage.check(truncating, now + 3)
    with pytest.raises(KeepsExiting, match='storage S2'):
        outage.check(waiting, now + 4)


def test_exits_are_forgiven_after_progress_or_if_other_copies_stand_in() -> None:
    outage = Outage(0)
    for now in range(2 * EXITS):
        outage.check(described(), now)
        outage.check(described(down='S1'), now)
    for now in range(2 * EXITS):
        outage.advance('copying', now)
        outage.check(described(), now)
        outage.check(described(state=ClusterState.RECOVERING, down='S1 S2'), now)


def test_a_damaged_storage_gets_little_time_after_an_exit() -> None:
    damaged = described()
    damaged.nodes = tuple(node._replace(broken=(0,)) for node in damaged.nodes)
    outage = Outage(0)
    outage.check(damaged, 1000)
    outage.check(described(state=ClusterState.RECOVERING, down='S1'), 1001)
    outage.check(damaged, 1000 + STUCK)
    outage.check(described(), 1001 + STUCK)
    with pytest.raises(GaveUp, match='reports damage'):
        outage.check(damaged, 1001 + STUCK)


def test_a_failover_is_no_exit_of_a_storage() -> None:
    outage = Outage(0)
    for now in range(2 * EXITS):
        outage.check(described(state=ClusterState.VERIFYING), now)
        outage.check(described(state=ClusterState.RECOVERING, down='S1 S2 S3', primary=None), now)


def test_a_storage_that_stays_away_ends_the_wait() -> None:
    waiting = described(state=ClusterState.RECOVERING, down='S2', reason='waiting for S2')
    outage = Outage(0)
    outage.check(waiting, OUTAGE - 1)
    with pytest.raises(GaveUp, match='waiting for S2'):
        outage.check(waiting, OUTAGE)
