"""`neoctl switchover`, on either site."""
import time
from collections.abc import Callable, Iterator

from ..cluster.monitoring import summary
from ..cluster.table.sites import SiteRole, is_paused, role_of
from ..protocol import packets
from ..protocol.packets import DescribeCluster
from ..protocol.types import ClusterState, SiteReport, SiteStatus, Table
from .base.command import ClusterCommand, Output, Risk
from .base.waiting import Abandoned, Awaited, wait

STUCK = 30.0                    # seconds in a state that no node will give up


class Switchover(ClusterCommand):
    name = 'switchover'
    help = ('swap the roles of the active site and its standby, on either of them. Nothing is lost,'
            ' and writes pause for a few seconds')
    details = """It returns once both sites have their new roles. After Ctrl-C, the switchover
        continues in the background."""
    destroys = "the active site's role, but no data"
    dry_run_help = 'only check that a switchover is possible'

    plan: packets.Switchover.Answer

    def prepare(self) -> None:
        self.plan = self.cluster.ask_when_ready(packets.Switchover(True, None))

    def risks(self) -> Iterator[Risk]:
        yield Risk(lambda _: self.plan.message, 'Switch over?', 'proceed')

    def run(self) -> Output:
        answer = self.cluster.ask(packets.Switchover(False, self.plan.epoch))
        return wait(self.cluster, Switched(answer.epoch, answer.promotes, time.monotonic))


class Switched(Awaited):
    """The switchover ends this `epoch`; it `promotes` the cluster that is described."""

    pending = 'The switchover may still complete. Check `neoctl print summary` on both sites'

    def __init__(self, epoch: int, promotes: bool, clock: Callable[[], float]) -> None:
        self._epoch, self._promotes, self._clock = epoch, promotes, clock
        self._since = clock()           # a primary was last seen to work on it

    def state(self, description: DescribeCluster.Answer) -> str | None:
        if description.state != ClusterState.RUNNING or description.table is None:
            text: str | None = 'the cluster is ' + summary.state_of(description)
        else:
            text = self._progress(description, description.site or SiteStatus('', None, None))
        if text is not None and self._clock() - self._since > STUCK:
            raise Abandoned('the switchover has not completed: %s. Check `neoctl print summary` on'
                            ' both sites' % text)
        return text

    def _progress(self, description: DescribeCluster.Answer, status: SiteStatus) -> str | None:
        here = description.table
        there = status.other
        assert here is not None
        old, new = (there, here) if self._promotes else (here, there)
        if old and new and self._is_complete(old, new):
            assert there is not None
            active, standby = there.cluster, description.cluster
            if self._promotes:
                active, standby = standby, active
            self.done = 'cluster %s is the active site in epoch %d, and cluster %s its standby' % (
                active, new.site.epoch, standby)
            return None
        if new and role_of(new) is SiteRole.ACTIVE:
            return 'the new site accepts writes; waiting for the old one to become its standby'
        if old and old.site.fenced and not is_paused(old):
            return 'the old site is read-only; waiting for the new one to take over'
        attempts = [attempt for attempt in (status.attempt, there and there.attempt) if attempt]
        if running := [attempt for attempt in attempts if not attempt.failed]:
            self._since = self._clock()
            return running[0].text
        if old is None or old.site.fenced or here.site.epoch > self._epoch:
            return 'waiting for a report of the other site' if old is None else 'waiting'
        raise Abandoned('the switchover was given up, and the sites keep their roles: %s' % (
            status.attempt.text if status.attempt else 'the primary master has changed'))

    def _is_complete(self, old: Table | SiteReport, new: Table | SiteReport) -> bool:
        if role_of(old) != SiteRole.STANDBY or role_of(new) != SiteRole.ACTIVE:
            return False
        return bool(old.site.epoch == new.site.epoch > self._epoch)
