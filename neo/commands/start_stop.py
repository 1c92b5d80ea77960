"""`neoctl start`, `stop` and `set cluster`."""
import sys
from argparse import ArgumentTypeError
from collections.abc import Iterator

from ..cluster.formatting import printable
from ..cluster.ids import tid_text
from ..local import control
from ..protocol.packets import ForceStart, PlanForcedStart, SetClusterState
from ..protocol.types import ClusterState
from .base.arguments import argument, flag
from .base.command import ClusterCommand, Misused, Output, Risk
from .base.losses import backup_comparison
from .sites import after_rescue, following_plan, following_risk

STATES = 'RUNNING', 'STOPPING'  # only the details name those of a standby
QUESTION = 'Start without the missing nodes?'
FRESH_QUESTION = 'Give up the lost cluster, and create an empty one?'
RESTORE = ('To keep them, start each lost server with an empty volume, and run `neoctl restore'
           ' --in-place` instead')
NOT_COMPARED = ('The cluster would continue from %s. Check first whether a backup has later'
                ' commits, which a restore would keep')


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

        while True:
            plan = self.cluster.ask(PlanForcedStart())
            text = self._with_backup(plan)
            if text == shown:
                return
            shown = text
            self.is_fresh = plan.is_fresh
            yield Risk(loss, FRESH_QUESTION if plan.is_fresh else QUESTION)
            if self.yes:
                print('neoctl: ' + printable(shown), file=sys.stderr)
                return
            if self.cluster.describe().state == ClusterState.RUNNING:
                self.has_started = True
                return

    def _with_backup(self, plan: PlanForcedStart.Answer) -> str:
        """Return the plan's message, and whether a restore would keep more."""
        if plan.last_kept is None:
            return plan.message
        options = self.general_options
        directory = None if options.address else control.directory_of(options.file)
        if directory and control.is_running(directory):
            return '%s. %s' % (plan.message, _by_server(directory, plan.last_kept))
        return '%s. %s' % (plan.message, self._by_reports(plan.last_kept))

    def _by_reports(self, last_kept: int) -> str:
        """The remaining storages have not heard of the backups that were made without them."""
        backup = self.cluster.describe().backup
        if backup and backup.last and backup.last.tid > last_kept:
            return backup_comparison(last_kept, backup.last.tid) + '. To keep them, restore it'
        return NOT_COMPARED % tid_text(last_kept)

    def run(self) -> Output:
        if self.has_started:
            return 'the cluster is running: it has started without force'
        if self.force:
            return self.cluster.ask(ForceStart(self.is_fresh)).message
        return self.cluster.ask(SetClusterState(ClusterState.RUNNING)).message


def _by_server(directory: str, last_kept: int) -> str:
    """Let the neoserver of this directory read its backup."""
    try:
        answer = control.ask(directory, control.READ_BACKUP)
    except control.ControlError as error:
        return '%s. This server cannot tell: %s' % (NOT_COMPARED % tid_text(last_kept), error)
    comparison = backup_comparison(last_kept, answer['last_saved'])
    if answer['last_saved'] <= last_kept:
        return comparison
    # A bare `neoctl` may reach another cluster.
    return '%s. %s' % (comparison, RESTORE.replace('neoctl', answer['neoctl']))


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
