"""A forked neoctl as an operator runs it: on a terminal, and with Ctrl-C."""
import os
import pty
import select
import signal
import sys
from contextlib import closing, suppress
from functools import partial
from io import TextIOWrapper
from typing import Any

from ...local.process import Process
from ...scripts import neoctl
from ..daemons import wait_for
from ..forkserver import Fork

TIMEOUT = 60.0


def main() -> Any:
    """Run neoctl on the terminal that the first argument names."""
    terminal = os.open(sys.argv[1], os.O_RDWR | os.O_NOCTTY)
    for descriptor in 0, 1, 2:
        os.dup2(terminal, descriptor)
    assert isinstance(sys.stdout, TextIOWrapper)
    sys.stdout.reconfigure(line_buffering=True)
    signal.signal(signal.SIGINT, signal.default_int_handler)
    return neoctl.main(sys.argv[2:])


class Terminal:
    """Runs `neoctl ARGUMENTS` for a cluster."""

    def __init__(self, cluster: Any, *arguments: Any) -> None:
        self._screen, self._device = pty.openpty()
        self._shown = b''
        self.process = Process(
            'terminal', __name__, [os.ttyname(self._device), '-a', cluster.admin_port, *arguments],
            cluster.directory, partial(Fork, environment=dict(os.environ))).start()

    def type(self, keys: bytes) -> None:
        os.write(self._screen, keys)

    def shown(self) -> str:
        """Return all that has been printed so far."""
        with suppress(OSError):         # the terminal has been closed
            while select.select([self._screen], [], [], 0)[0]:
                self._shown += os.read(self._screen, 10000)
        return self._shown.decode(errors='replace')

    def wait_shown(self, text: str) -> None:
        wait_for(lambda: text in self.shown(), 'neoctl prints %r' % text, TIMEOUT)

    def finish(self) -> tuple[int, str]:
        """Wait until neoctl exits, and return its status and its output."""
        def has_exited() -> bool:
            self.shown()                # a full terminal would block it
            return not self.process.runs
        wait_for(has_exited, 'neoctl exits', TIMEOUT)
        return self.process.wait(), self.shown()

    def close(self) -> None:
        self.process.kill()
        os.close(self._screen)
        os.close(self._device)


def on_a_terminal(cluster: Any, answer: bytes, *arguments: Any) -> tuple[int, str]:
    """Run neoctl, type the answer to its question, and return its status and its output."""
    with closing(Terminal(cluster, *arguments)) as terminal:
        terminal.type(answer)
        return terminal.finish()
