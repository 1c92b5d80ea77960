"""The children of a neoserver: when they are started again, and whether a node hangs."""
import os
import signal
import socket
from contextlib import suppress
from math import inf

from ...local.control import Message
from ...local.forked import Channel, Main, fork

FIRST_DELAY, LAST_DELAY = .5, 30.0      # seconds before a restart; it doubles with each failure
STEADY = 60.0                   # seconds after which a run ends a series of failures
RECOVERED = 5.0                 # … after which a node no longer counts as failing
HUNG = 45.0                     # seconds without a sign of life, after which a node is unhealthy


class Program:
    """One process at a time.  All times are those of the monotonic clock."""

    def __init__(self, name: str, main: Main) -> None:
        self.name = name
        self.pid = 0                    # while it runs
        self.status: int | None = None  # of the last run; negative for a signal
        self.failures = 0               # in a row
        self.started = 0.0
        self.due = 0.0                  # the next start
        self._main = main
        self._channel: Channel | None = None
        self._kill_at = inf

    def start(self, now: float) -> None:
        """Raises OSError."""
        self.started = now
        self.pid, self._channel = fork(self.name, self._run)

    def _run(self, channel: Channel) -> int:
        return self._main(channel)

    def send(self, **message: object) -> None:
        if self._channel is not None:
            self._channel.send(**message)

    def received(self) -> Message:
        return self._channel.received() if self._channel else {}

    @property
    def sockets(self) -> list[socket.socket]:
        return [self._channel.socket] if self._channel else []

    def send_signal(self, number: int) -> None:
        if self.pid:                    # until it is reaped, no other process gets its pid
            os.kill(self.pid, number)

    @property
    def is_stopping(self) -> bool:
        return self._kill_at < inf

    def stop(self, kill_at: float, number: int = signal.SIGTERM) -> None:
        if self.pid and not self.is_stopping:
            self.send_signal(number)
            self._kill_at = kill_at

    def hurry(self, kill_at: float) -> None:
        """Leave it less time for a stop that has begun."""
        if self.is_stopping:
            self._kill_at = min(self._kill_at, kill_at)

    def tick(self, now: float) -> None:
        if now >= self._kill_at:
            self.send_signal(signal.SIGKILL)
        if self.pid and now - self.started >= STEADY:
            self.failures = 0

    def exited(self, status: int, now: float, is_failure: bool) -> None:
        if self._channel is not None:
            self._channel.socket.close()
        self.pid = 0
        self.status = status
        self._channel = None
        self._kill_at = inf
        self.due = now
        if is_failure:
            self.due += min(FIRST_DELAY * 2 ** min(self.failures, 10), LAST_DELAY)
            self.failures += 1


class Node(Program):
    """It reports as it would to systemd's watchdog, which also covers long work within a turn."""

    def __init__(self, name: str, main: Main) -> None:
        super().__init__(name, main)
        self.is_ready = False
        self.was_ready = False          # in any run
        self._heard = 0.0
        self._notifications = socket.socket(socket.AF_UNIX, socket.SOCK_DGRAM)
        self._notifications.bind('')    # this picks an abstract address
        self._notifications.setblocking(False)
        self._address = self._notifications.getsockname()[1:].decode()

    def start(self, now: float) -> None:
        self._drain()
        self.is_ready = False
        self._heard = now
        super().start(now)

    def _run(self, channel: Channel) -> int:
        os.environ['NOTIFY_SOCKET'] = '@' + self._address
        os.environ.pop('WATCHDOG_USEC', None)
        return super()._run(channel)

    def _drain(self) -> list[bytes]:
        lines: list[bytes] = []
        with suppress(BlockingIOError):
            while True:
                lines += self._notifications.recv(4096).splitlines()
        return lines

    def tick(self, now: float) -> None:
        lines = self._drain()
        if lines:
            self._heard = now
        if b'READY=1' in lines:
            self.is_ready = self.was_ready = True
        super().tick(now)

    def forgive(self, now: float) -> None:
        """Begin to count again, because the whole container was frozen."""
        self._heard = now

    def hangs_for(self, now: float) -> float:
        """Return for how many seconds it has been silent beyond the limit, or 0."""
        # After a crash or an upgrade, opening a database can take any time, and gives no sign.
        if not (self.pid and self.is_ready):
            return 0
        return max(0, now - self._heard - HUNG)

    def is_failing(self, now: float) -> bool:
        """Return whether it exits again and again.  One crash says little."""
        has_recovered = self.pid and self.is_ready and now - self.started >= RECOVERED
        return self.failures > 1 and not has_recovered
