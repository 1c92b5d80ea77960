"""`neoctl watch`: a live view of the cluster."""
import os
import signal
import sys
import time
from contextlib import nullcontext, suppress
from typing import TextIO

from ..cluster.formatting import printable
from ..cluster.ids import utc
from ..protocol.packets import DescribeCluster
from ..protocol.types import NodeKind
from ..runtime.ask import NoAnswer
from ..runtime.system.output import is_result_lost
from .base.command import Misused, Output, Query
from .state import node_lines
from .summary import summary_lines

INTERVAL = 2.0                  # seconds between two refreshes
CHANGING = 'last_tid', 'last_time'      # lines that do not count as a change
# Escape sequences that all terminals support.
ENTER, LEAVE = '\x1b[?1049h\x1b[?25l', '\x1b[?25h\x1b[?1049l'    # alternate screen, no cursor
HOME, LINE_END, REST = '\x1b[H', '\x1b[K', '\x1b[J'             # move; clear to the end


class Watch(Query):
    name = 'watch'
    help = 'show a live view of the summary and the nodes until Ctrl-C'
    details = """The view omits clients, and is refreshed every 2 s. A file or a pipe gets only
        views that have changed."""

    def run(self) -> Output:
        """Run until Ctrl-C or --timeout.  Fail only if the first request does: later, the admin
        node may come back."""
        if self.is_json:
            raise Misused('watch: --json is not supported; use `print summary --json`')
        lines = lines_of(self.cluster.describe())
        problem = ''
        until = self.cluster.until
        is_terminal = sys.stdout.isatty() and os.environ.get('TERM') != 'dumb'
        output = Screen(sys.stdout) if is_terminal else nullcontext(Log(sys.stdout))
        with suppress(KeyboardInterrupt), output as view:
            while True:
                view.show([utc(time.time()), problem, *map(printable, lines)])
                left = INTERVAL if until is None else until - time.monotonic()
                if left <= 0 or is_result_lost():
                    break
                time.sleep(min(left, INTERVAL))
                try:
                    lines = lines_of(self.cluster.describe())
                    problem = ''
                except NoAnswer as error:
                    problem = 'neoctl: %s' % printable(str(error))
        return None


def lines_of(description: DescribeCluster.Answer) -> list[str]:
    """Return the output of `print summary`, and of `print node` without clients."""
    nodes = tuple([info for info in description.nodes if info.kind != NodeKind.CLIENT])
    found = summary_lines(description)
    if nodes:
        description.nodes = nodes
        found += ['', *node_lines(description)]
    return found


def fitted(lines: list[str], columns: int, rows: int) -> list[str]:
    """Cut the lines to the terminal's size, and say how many are omitted."""
    if len(lines) > rows:
        lines = [*lines[:rows - 1], '… %d more lines' % (len(lines) - rows + 1)]
    # Terminals differ in how they treat the last column.
    return [line if len(line) < columns else line[:columns - 2] + '…' for line in lines]


class Screen:
    """Writes each frame over the previous one in a single write, and clears only the remainder, to
    avoid flicker.  The last frame stays visible after exit, also by a signal."""

    def __init__(self, stream: TextIO) -> None:
        self._stream = stream
        self._last: list[str] = []

    def __enter__(self) -> 'Screen':
        signal.signal(signal.SIGTERM, lambda *_: sys.exit(128 + signal.SIGTERM))
        signal.signal(signal.SIGTSTP, self._pause)
        self._write(ENTER)
        return self

    def _pause(self, *_: object) -> None:
        """Handle Ctrl-Z: return the terminal to the shell until `fg`."""
        self.__exit__()
        os.kill(os.getpid(), signal.SIGTSTP)
        self.__enter__().show(self._last)

    def show(self, lines: list[str]) -> None:
        self._last = lines
        try:
            size = os.get_terminal_size(self._stream.fileno())
        except OSError:                 # the terminal has hung up, which the write will show
            size = os.terminal_size((0, 0))
        self._write(HOME + (LINE_END + '\n').join(
            fitted(lines, size.columns or 80, size.lines or 24)) + REST)

    def _write(self, text: str) -> None:
        self._stream.write(text)
        self._stream.flush()

    def __exit__(self, *exception: object) -> None:
        self._write(LEAVE + ''.join([line + '\n' for line in self._last]))
        for number in signal.SIGTERM, signal.SIGTSTP:
            signal.signal(number, signal.SIG_DFL)


class Log:
    """Output to a file or pipe: writes a frame whenever something has changed."""

    def __init__(self, stream: TextIO) -> None:
        self._stream = stream
        self._last: list[str] = []

    def show(self, lines: list[str]) -> None:
        news = [line for line in lines[1:] if not line.startswith(CHANGING)]
        if news != self._last:
            self._last = news
            self._stream.write('\n'.join([*lines, '', '']))
            self._stream.flush()
