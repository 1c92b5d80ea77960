"""`neoctl standby`, `drill` and `takeover`: the role of this site."""
import sys
import time
from collections.abc import Callable, Iterator
from math import inf

from ..cluster.formatting import printable
from ..cluster.table.sites import REPEAT_IT, SAVING
from ..protocol import packets
from ..protocol.packets import DescribeCluster, PlanFollowing, SetClusterState
from ..protocol.types import ClusterState
from ..runtime.ask import NotReady
from .base.arguments import flag
from .base.command import ClusterCommand, Output, Risk
from .base.connection import REPEAT, Connection


class Standby(ClusterCommand):
    name = 'standby'
    help = 'make this cluster a read-only standby of the other site'
    details = """Transactions that only this cluster has are saved in `rescue-dir`, and removed."""
    destroys = 'transactions that only this site has'
    dry_run_help = 'only show what would be removed'

    def risks(self) -> Iterator[Risk]:
        yield following_risk(self.cluster, refuses_drill=True)

    def preview(self) -> Output:
        return following_plan(self.cluster, refuses_drill=True).message

    def run(self) -> Output:
        request = SetClusterState(ClusterState.STARTING_BACKUP, refuses_drill=True)
        return self.cluster.ask(request).message


def following_plan(cluster: Connection, refuses_drill: bool) -> PlanFollowing.Answer:
    """Ask what would happen if this cluster became a standby."""
    return cluster.ask(PlanFollowing(refuses_drill=refuses_drill))


def following_risk(cluster: Connection, refuses_drill: bool) -> Risk:
    def loss(description: DescribeCluster.Answer) -> str:
        plan = following_plan(cluster, refuses_drill)
        return plan.message if plan.removes else ''
    return Risk(loss, 'Remove the transactions that only this cluster has?')


class Drill(ClusterCommand):
    name = 'drill'
    help = 'let this standby accept writes for a trial, while the other site stays active'
    details = """`--end` is refused while the other site cannot be reached."""
    destroys = "with --end, the drill's commits"
    dry_run_help = 'only show what would happen'

    end: bool = flag(
        '--end', help="save the drill's commits in `rescue-dir`, remove them, and replicate again")

    def risks(self) -> Iterator[Risk]:
        if self.end:
            yield Risk(self._loss, 'End the drill?')
        else:
            yield Risk(self._loss, 'Begin the drill?', 'proceed')

    def _loss(self, description: DescribeCluster.Answer) -> str:
        plan = self.cluster.ask_when_ready(packets.Drill(self.end, True))
        return plan.message if plan.changes else ''

    def preview(self) -> Output:
        return self._send(dry_run=True)

    def run(self) -> Output:
        return self._send(dry_run=False)

    def _send(self, dry_run: bool) -> str:
        request = packets.Drill(self.end, dry_run)
        return after_rescue(self.cluster, lambda: self.cluster.ask_when_ready(request).message)


class Takeover(ClusterCommand):
    name = 'takeover'
    help = 'make this cluster the active site because the other one is lost, and fence that one'
    details = """Transactions that were not replicated are missing. The other site turns read-only
        as soon as it learns of the takeover."""
    destroys = 'transactions that were not replicated'
    dry_run_help = 'only show what this cluster has and lacks'

    force: bool = flag(
        '--force', help='take over even if the data is incomplete, or if transactions that must be'
        ' removed cannot be saved quickly')

    def risks(self) -> Iterator[Risk]:
        yield Risk(self._loss, 'Take over?', 'proceed')

    def _loss(self, description: DescribeCluster.Answer) -> str:
        plan = self.cluster.ask_when_ready(packets.Takeover(True, not self.force))
        return plan.message if plan.changes else ''

    def preview(self) -> Output:
        return self._send(dry_run=True)

    def run(self) -> Output:
        return self._send(dry_run=False)

    def _send(self, dry_run: bool) -> str:
        request = packets.Takeover(dry_run, not self.force)
        return after_rescue(self.cluster, lambda: self.cluster.ask(request).message)


def after_rescue(cluster: Connection, promote: Callable[[], str]) -> str:
    """Repeat a promotion while the standby saves the transactions that it removes."""
    is_reported = False
    while True:
        try:
            return promote()
        except NotReady as refusal:
            if SAVING not in str(refusal) or time.monotonic() + REPEAT >= (cluster.until or inf):
                raise
            if not is_reported:
                print('neoctl: ' + printable(str(refusal).replace(REPEAT_IT, '')), file=sys.stderr)
                is_reported = True
        time.sleep(REPEAT)
