"""The thread that shows in a site's backup that its writer is alive."""
import threading
from collections.abc import Callable
from contextlib import suppress

from ...protocol.types import TurnRequest
from ...restoring.recovery import NO_CLUSTER
from ...runtime.ask import NotReady
from ..memory import release_free_memory
from .backup_place import FAILURES
from .right_to_write import BEAT, Record
from .writer import Superseded, Writer

RETRY = 3.0                     # seconds; the turn must not lapse because of an election


def _ignore(*arguments: object) -> None:
    pass


class Heartbeat:
    """Beats while its context is entered.  `record` is the last one of this cluster.  The callbacks
    run in the thread: `on_superseded()` when it has ended for good, and `on_beat(error)` after each
    attempt that the backup has answered, with None for a success."""

    def __init__(self, writer: Writer, record: Record, request: TurnRequest = TurnRequest.ASK,
                 on_superseded: Callable[[], None] = _ignore,
                 on_beat: Callable[[Exception | None], None] = _ignore) -> None:
        self.record = record
        self._writer = writer
        self._request = request
        self._on_superseded = on_superseded
        self._on_beat = on_beat
        self._has_ended = threading.Event()
        self._thread = threading.Thread(target=self._run, name='heartbeat', daemon=True)

    def __enter__(self) -> 'Heartbeat':
        self._thread.start()
        return self

    def __exit__(self, *error: object) -> None:
        self._has_ended.set()
        self._thread.join()

    def _run(self) -> None:
        try:
            pause = BEAT
            while not self._has_ended.wait(pause):
                release_free_memory()
                pause = BEAT if self._beat() else RETRY
            if not self.record.has_stopped:
                self._say_stopped()
        except Superseded:
            self._on_superseded()

    def _beat(self) -> bool:
        """Return False if it has to be silent."""
        try:
            self._renew()
        except NotReady:
            return False
        except FAILURES as error:
            self._on_beat(error)
        else:
            self._on_beat(None)
        return True

    def _renew(self) -> None:
        try:
            self.record = self._writer.beat(self.record, self._request)
        except NO_CLUSTER as error:
            # This member may be cut off from its cluster, and another one waiting for its silence.
            if isinstance(error, NotReady) and self._writer.claims.is_wanted:
                raise
            self.record = self._writer.touch(self.record)

    def _say_stopped(self) -> None:
        """The next writer of this cluster then need not wait."""
        with suppress(*FAILURES):
            try:
                self._writer.beat(self.record, self._request, has_stopped=True)
            except NO_CLUSTER:          # `neoctl stop` ends the cluster first
                self._writer.touch(self.record, has_stopped=True)
