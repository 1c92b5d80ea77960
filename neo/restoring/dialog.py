"""`neoctl restore`: connects a restore in place to its cluster and to the operator."""
import logging
import shlex
import sys
from collections.abc import Callable
from contextlib import suppress

from ..backup.access import Access
from ..backup.location import Location
from ..backup.source.connector import Connector
from ..backup.source.source import State
from ..cli.console import Console, Stop
from ..cli.identity import portrait
from ..cli.progress import Progress
from ..client.exception import StorageClosed
from ..cluster.formatting import printable
from ..cluster.nodes.discovery import NO_PRIMARY_MASTER
from ..commands.base.connection import connection_by_file, settings_by_file
from ..configuration.client_options import complete_client, connection_settings, credentials
from ..copying.patience import Patience
from ..history.errors import Interrupted, reason
from ..protocol.packets import DescribeCluster
from ..runtime.system.logs import configure_command
from .backups import Backups
from .catalog import Point
from .copier import Copier
from .in_place.steps import InPlaceRestore, Site
from .outage import Watch
from .procedure import Plan
from .request import RestoreRequest

# Takes the loss, and some lines about the cluster.  It returns only if the operator agrees.
Confirm = Callable[[str, str], None]


class RestoreDialog:
    """`conf` is the cluster's configuration file, and `location` the place of the site's backups.
    It also supplies the commands that advice names."""

    listing = '--dry-run'

    def __init__(self, request: RestoreRequest, conf: str, location: Location, access: Access,
                 confirm: Confirm) -> None:
        handler = logging.StreamHandler(sys.stdout)
        handler.addFilter(_is_worth_showing)
        configure_command(handler)
        self._request = request
        self._location = location
        self._confirm = confirm
        self._admin = connection_by_file(conf)
        client = settings_by_file(conf)
        complete_client(client, writes=not request.is_preview)
        self._connect = Connector(client.cluster, client.masters, credentials(client))
        settings = connection_settings(client, 'admin', {}, 'upstream-cluster')
        self._has_other_site = bool(settings.value('upstream-cluster', str))

        progress = Progress(sys.stdout, terminal=False)
        self._console = Console('neobackup', progress, Stop(), self.show, self.show,
                                self._unavailable, _refuse)
        self._patience = Patience(progress)
        self._watch = Watch(connection_by_file(conf), progress, self._connect.interrupt,
                            self._check_worth_waiting)
        self._backups = Backups(access, self._console, state=self._state)
        self._copier = Copier(request, self._backups, self, self._console)

    def close(self) -> None:
        self._backups.close()

    def _state(self) -> State | None:
        with suppress(StorageClosed):   # between two attempts
            return self._connect.state()
        return None

    # -- in place ---------------------------------------------------------------------------------
    def _site(self) -> Site:
        return Site(self._location, self._admin, self._connect, self._has_other_site)

    def _new_attempt(self, point: Point | None = None) -> InPlaceRestore:
        self._patience = Patience(self._console.progress)
        return InPlaceRestore(self._site(), self._copier, point)

    def _run(self, restore: InPlaceRestore) -> None:
        with self._watch.guarding():
            restore.run(self._ask_for_consent)

    def _ask_for_consent(self, plan: Plan) -> None:
        self._confirm('\n'.join(plan.risks), portrait(self._admin.describe()))

    # -- output -----------------------------------------------------------------------------------
    def show(self, line: str) -> None:
        self._console.progress.clear()
        print(printable(line), flush=True)

    def restoring(self, location: str, branch: int, tid: int | None = None,
                  state_only: bool = False) -> str:
        at = self._request.at_text if tid is None else '%#018x' % tid
        words = ['--at', at] if at else []
        words += ['--branch', str(branch)]
        if location != str(self._location):
            words += ['--from', location]
        if state_only:
            words.append('--no-history')
        return '`neoctl restore --in-place %s`' % shlex.join(words)

    def opening(self, location: str) -> str:
        key_file = self._backups.access.key_file
        return shlex.join([location, '--encryption-key', key_file] if key_file else [location])

    def _unavailable(self, error: Exception) -> None:
        if self._console.stop():
            raise Interrupted
        if not self._watch.is_verifying:
            self._patience.check(error)
        self.show('trying again: %s' % reason(error))

    def _check_worth_waiting(self, description: DescribeCluster.Answer) -> None:
        """Raise GaveUp if more is known than the description says.  Another thread calls this."""


def _is_worth_showing(record: logging.LogRecord) -> bool:
    """A truncation disconnects the restore's own client, which then misses the primary for a
    moment.  If that lasts, the client also says for whom it is waiting."""
    return NO_PRIMARY_MASTER + ' at ' not in record.getMessage()


def _refuse(cluster: str, loss: str) -> None:
    raise AssertionError('only a refresh and --object ask within the copy job')
