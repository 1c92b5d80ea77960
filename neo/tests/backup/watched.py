"""A restore in place while the site runs."""
import io
from collections.abc import Callable
from contextlib import closing

from ...backup.access import Access
from ...backup.source.connector import Connector
from ...cli.console import Console, Stop
from ...cli.progress import Progress
from ...commands.base.connection import connection_by_file
from ...copying.plan import Plan as Options
from ...restoring.backups import Backups
from ...restoring.copier import Copier
from ...restoring.in_place.steps import WAITING, InPlaceRestore
from ...restoring.in_place.steps import Site as InstalledSite
from ...restoring.procedure import Plan
from ...restoring.request import RestoreRequest
from ...restoring.resolve import Request
from ..locations import located
from .installation import Installation


class Watched:
    """Runs the procedure as a program of its own would, and acts when it waits."""

    listing = '--list'

    def __init__(self, site: Installation, when_waiting: Callable[[], object]) -> None:
        self.has_waited = False
        self.before_backup: Callable[[], object] = lambda: None
        self.options = Options()
        self.plans: list[Plan] = []
        self._site = site
        self._when_waiting = when_waiting

    def restore(self, request: Request, pause: Callable[[], None] = lambda: None) -> None:
        site = self._site
        console = console_for(self.show)
        installed = InstalledSite(located(site.location), connection_by_file(str(site.conf)),
                                  Connector('test', site.cluster.masters, {}), pause_backup=pause)
        with closing(Backups(Access(), console)) as backups:
            copier = Copier(RestoreRequest(request, self.options, wait=60), backups, self, console)
            InPlaceRestore(installed, copier).run(self.plans.append)

    def show(self, line: str) -> None:
        if line.startswith('backing up'):
            self.before_backup()
        if line.startswith(WAITING.partition('(')[0]):
            self.has_waited = True
            self._when_waiting()
            self._site.cluster.close_clients()

    def restoring(self, location: str, branch: int, tid: int | None = None,
                  state_only: bool = False) -> str:
        return 'the command'

    def opening(self, location: str) -> str:
        return location

    def undoing(self) -> list[str]:
        plan, = self.plans
        assert plan.undoing is not None
        return ['--at=%#x' % plan.undoing.point.tid, '--branch=%d' % plan.undoing.point.branch]


class Deaf(Stop):

    def listen(self) -> None:
        """Leave the signals to pytest."""


def console_for(show: Callable[[str], None]) -> Console:
    return Console('test', Progress(io.StringIO()), Deaf(), show, show, print, print)
