"""The job that a staging copy runs in place of the backup.  It fills the cluster, and then watches
its mark."""
import signal
import time
from collections.abc import Callable
from logging import INFO, WARNING

from ...commands.base.locking import locked
from ...copying.plan import Plan
from ...history.errors import reason
from ...local.forked import Channel
from ...restoring.request import RestoreRequest
from ..backups.backup_place import FAILURES
from ..memory import release_free_memory
from ..own_cluster import OwnCluster
from ..settings import Origin
from ..volume import Volume
from .admission import Contents, contents_of
from .refresh import refresh

POLL, QUIET_POLL = 1.0, 10.0    # seconds between two looks at the cluster: empty, and filled
FIRST_PAUSE, LAST_PAUSE = 2.0, 60.0     # seconds after a failure; they double each time
# The pause grows to this multiple of an attempt, which may have downloaded all of a damaged backup.
PAUSE_PER_ATTEMPT = 10
UNFINISHED = ('this staging copy is unfinished, and now gets the latest state. If an interrupted'
              ' restore was to bring another one, repeat that once the copy is complete')


class StagingJob:

    def __init__(self, origin: Origin, volume: Volume, channel: Channel,
                 log: Callable[[int, str], None]) -> None:
        self._origin = origin
        self._volume = volume
        self._cluster = OwnCluster(str(volume.path))
        self._channel = channel
        self._log = log
        self._pause = FIRST_PAUSE

    def run(self) -> int:
        try:
            self._fill()
        except KeyboardInterrupt:       # the server stops, and its next start resumes the copy
            return 0
        release_free_memory()
        while True:
            is_marked = self._cluster.description().staging is not None
            self._report(Contents.COPY if is_marked else Contents.SITE)
            time.sleep(QUIET_POLL)

    def _fill(self) -> None:
        """Return once the cluster has data, which an operator's restore may also bring."""
        due = 0.0
        while (contents := self._contents()) is Contents.NOTHING:
            if time.monotonic() >= due:
                due = self._try_to_copy()
            else:
                time.sleep(POLL)
        self._report(contents)
        if contents is Contents.COPY:
            self._log(INFO, 'this staging copy is complete, and admits applications')

    def _contents(self) -> Contents:
        return contents_of(self._cluster.description(), self._volume.was_set_aside)

    def _report(self, contents: Contents) -> None:
        self._channel.send(contents=contents.name, problem='')

    def _try_to_copy(self) -> float:
        """Return when to try again."""
        began = time.monotonic()
        try:
            with locked(self._cluster.conf, 'another restore is running'):
                if self._contents() is Contents.NOTHING:        # that may have just finished
                    self._copy()
        except FAILURES as error:
            self._channel.send(problem=reason(error))
        finally:
            signal.signal(signal.SIGTERM, signal.SIG_DFL)       # the copy has taken this signal
        now = time.monotonic()
        pause = min(self._pause, max(LAST_PAUSE, PAUSE_PER_ATTEMPT * (now - began)))
        self._pause = 2 * pause
        return now + pause

    def _copy(self) -> None:
        def confirm(loss: str, about: str) -> None:
            """The cluster has nothing to lose."""

        if self._cluster.description().staging:
            self._log(WARNING, UNFINISHED)
        request = RestoreRequest(options=Plan(verifies_first=False))
        refresh(request, self._origin, self._cluster.conf, confirm,
                on_open=lambda: self._channel.send(problem=''))
