"""`neoctl resume` and `set staging`: returning to normal after a restore or a rollback."""
from collections.abc import Iterator

from ..protocol.packets import ResumePolicies, UnmarkStaging
from .base.arguments import argument, flag
from .base.command import ClusterCommand, Output, Risk


class Resume(ClusterCommand):
    name = 'resume'
    help = 'end the suspensions that a restore, a truncation or a takeover began'
    details = """It resumes `keep-history`, `collect-every` and deletion in buckets, also after a
        forced start. `blobs suspend` stays in effect. Refused during a restore, and on a
        standby."""
    destroys = 'what the suspended policies remove'
    dry_run_help = 'only show what may then be deleted'

    accept_data: bool = flag(
        '--accept-data', help='also accept incomplete data as it is, after an unfinished restore or'
        ' migration, or a forced takeover; or begin a new site instead of restoring the backup')

    shown: ResumePolicies.Answer | None = None      # the plan that the operator has accepted

    def risks(self) -> Iterator[Risk]:
        if self.yes:
            return
        self.shown = plan = self._plan()
        if plan.changes:
            yield Risk(lambda _: plan.message, 'Resume?')

    def preview(self) -> Output:
        return self._plan().message

    def run(self) -> Output:
        # The primary refuses if its plan is no longer the one that was shown.
        accepted = self.shown.plan if self.shown else None
        request = ResumePolicies(False, accepted, self.accept_data)
        return self.cluster.ask_when_ready(request).message

    def _plan(self) -> ResumePolicies.Answer:
        return self.cluster.ask_when_ready(ResumePolicies(True, None, self.accept_data))


class SetStaging(ClusterCommand):
    name = 'set staging'
    help = ('remove the mark of a staging copy, so that --refresh can no longer erase this cluster.'
            ' Only a refresh sets the mark')

    staging: str = argument(choices=['false'], metavar='false')

    def run(self) -> Output:
        return self.cluster.ask(UnmarkStaging()).message
