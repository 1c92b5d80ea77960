"""`neoctl start`, `stop` and `set cluster`."""
import sys
from argparse import ArgumentTypeError
from collections.abc import Iterator

from ..cluster.formatting import printable
from ..protocol.packets import ForceStart, PlanForcedStart, SetClusterState
from ..protocol.types import ClusterState
from .base.arguments import argument, flag
from .base.command import ClusterCommand, Misused, Output, Risk
from .sites import after_rescue, following_plan, following_risk

STATES = 'RUNNING', 'STOPPING'  # only the details name those of a standby
QUESTION = 'Start without the missing nodes?'
FRESH_QUESTION = 'Give up the lost cluster, and create an empty one?'


class Start(ClusterCommand):
    name = 'start'
    help = 'create a new cluster from the connected storages'
    details = """An existing cluster starts automatically. Refused if there are fewer storages than
        configured copies. `--force` needs the state RECOVERING, and a copy of each partition. If
        all storages are empty, it replaces the lost cluster by a new one, for a restore."""
    destroys = 'with --force, what only the missing nodes have'
    dry_run_help = 'only show what would be lost by --force'

    force: bool = flag(
        '--force', help='start an existing cluster without the nodes that it is waiting for. Data'
        ' that only they hold is lost, and they can rejoin only with empty databases')

    has_started = False                 # by itself, while the guard was waiting
    is_fresh = False                    # the operator was told of a new, empty cluster

    def prepare(self) -> None:
        if not self.force and (self.dry_run or self.yes):
            raise Misused('start: -n and -y are for --force')

    def risks(self) -> Iterator[Risk]:
        """Nodes may come and go during the wait.  The operator must have seen the latest loss."""
        if not self.force:
            return
        shown = ''

        def loss(description: object) -> str:
            return shown

        while (plan := self.cluster.ask(PlanForcedStart())).message != shown:
            shown = plan.message
            self.is_fresh = plan.is_fresh
            yield Risk(loss, FRESH_QUESTION if plan.is_fresh else QUESTION)
            if self.yes:
                print('neoctl: ' + printable(shown), file=sys.stderr)
                return
            if self.cluster.describe().state == ClusterState.RUNNING:
                self.has_started = True
                return

    def run(self) -> Output:
        if self.has_started:
            return 'the cluster is running: it has started without force'
        if self.force:
            return self.cluster.ask(ForceStart(self.is_fresh)).message
        return self.cluster.ask(SetClusterState(ClusterState.RUNNING)).message


class Stop(ClusterCommand):
    name = 'stop'
    help = 'finish running commits, then stop all nodes'
    details = """Clients keep running, and wait for the cluster to return."""

    def run(self) -> Output:
        return self.cluster.ask(SetClusterState(ClusterState.STOPPING)).message


def _cluster_state(text: str) -> ClusterState:
    try:
        return ClusterState[text.upper()]
    except KeyError:
        raise ArgumentTypeError('%r is not one of %s' % (text, ', '.join(STATES))) from None


class SetCluster(ClusterCommand):
    name = 'set cluster'
    help = 'start (RUNNING) or stop (STOPPING) the cluster'
    details = """STARTING_BACKUP is like `standby`, but also follows a site that is in a drill,
        which makes that the active site. STOPPING_BACKUP begins a drill without asking."""
    destroys = 'with STARTING_BACKUP, the same as `standby`'
    dry_run_help = 'only show what becoming a standby would remove'

    state: ClusterState = argument(type=_cluster_state, metavar='|'.join(STATES))

    def prepare(self) -> None:
        if self.state != ClusterState.STARTING_BACKUP and (self.dry_run or self.yes):
            raise Misused('set cluster: -n and -y are only for becoming a standby')

    def risks(self) -> Iterator[Risk]:
        if self.state == ClusterState.STARTING_BACKUP:
            yield following_risk(self.cluster, refuses_drill=False)

    def preview(self) -> Output:
        return following_plan(self.cluster, refuses_drill=False).message

    def run(self) -> Output:
        request = SetClusterState(self.state)
        return after_rescue(self.cluster, lambda: self.cluster.ask(request).message)
