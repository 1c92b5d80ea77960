"""A command's pause of the server's backup."""
import threading
from collections.abc import Iterator
from contextlib import ExitStack, contextmanager, suppress

from ...local import control
from ...protocol.types import TurnRequest
from ...restoring.recovery import NO_CLUSTER
from .backup_place import FAILURES, BackupPlace
from .heartbeat import Heartbeat

PROMPT = 1.0                    # seconds in which an answer comes from -y, and not from a person


class Pause:
    """The status names the `command`.  Unless it is ended, the pause lasts until the connection to
    the server is closed, so the backup begins again only after all is in place."""

    def __init__(self, server: control.Control, site: BackupPlace, command: str) -> None:
        self._server = server
        self._site = site
        self._command = command
        self._is_on = False
        self._standing_in = ExitStack()

    def begin(self) -> None:
        if not self._is_on:
            self._server.ask(control.PAUSE, by=self._command)
            self._is_on = True
            with suppress(*FAILURES):   # the command itself reports what is wrong with the place
                self._stand_in()

    def _stand_in(self) -> None:
        """Take the place of the server's job: hold the turn, so that no other member writes, and
        show other clusters that the site is alive."""
        writer = self._site.another_writer()
        record = writer.read()
        if record is not None and writer.is_own(record):
            with suppress(*NO_CLUSTER):         # each beat asks again
                writer.claims.ask(record.site, TurnRequest.INSIST)
            self._standing_in.enter_context(Heartbeat(writer, record, TurnRequest.INSIST))

    def end(self) -> None:
        if self._is_on:
            self._is_on = False
            self._standing_in.close()
            with suppress(control.ControlError):        # the next request reports that
                self._server.ask(control.RESUME)

    @contextmanager
    def held(self) -> Iterator[None]:
        self.begin()
        try:
            yield
        finally:
            self.end()

    def close(self) -> None:
        """Call this before the place is closed."""
        self._standing_in.close()

    @contextmanager
    def lifted(self) -> Iterator[None]:
        """Let the backup run while a question waits, since applications may return.  Starting and
        stopping it takes time in which the site is down, so a prompt answer does without."""
        timer = threading.Timer(PROMPT, self.end)
        timer.start()
        try:
            yield
        finally:
            timer.cancel()
            timer.join()
        self.begin()
