"""`neoctl watch`: the cluster as it is now, again and again."""
import os
import signal
import sys
import time
from collections.abc import Callable
from contextlib import suppress
from typing import TextIO

from ...cluster.formatting import printable
from ...cluster.ids import utc
from ...ctl import show
from ...protocol.packets import DescribeCluster
from ...protocol.types import NodeKind
from ...runtime.ask import NoAnswer

INTERVAL = 2.0                  # seconds between two looks
CHANGING = 'last_tid', 'last_time'      # lines that alone are no news
# What all terminals understand.
ENTER, LEAVE = '\x1b[?1049h\x1b[?25l', '\x1b[?25h\x1b[?1049l'    # another page, without a cursor
HOME, LINE_END, REST = '\x1b[H', '\x1b[K', '\x1b[J'             # go there; clear what is behind


def lines_of(description: DescribeCluster.Answer) -> list[str]:
    """What `print summary` says, and `print node` of all nodes but clients."""
    nodes = tuple([info for info in description.nodes if info.kind != NodeKind.CLIENT])
    found = show.summary_lines(description)
    if nodes:
        description.nodes = nodes
        found += ['', *show.node_lines(description)]
    return found


def fitted(lines: list[str], columns: int, rows: int) -> list[str]:
    """As much of them as a terminal shows, and how much is left out."""
    if len(lines) > rows:
        lines = [*lines[:rows - 1], '… %d more lines' % (len(lines) - rows + 1)]
    # In the last column, terminals differ.
    return [line if len(line) < columns else line[:columns - 2] + '…' for line in lines]


class Screen:
    """Each picture is written over the one before, in one piece, and only what is left of that is
    cleared: nothing flickers.  The last one stays when it is left, by a signal too."""

    def __init__(self, stream: TextIO) -> None:
        self._stream = stream
        self._last: list[str] = []

    def __enter__(self) -> 'Screen':
        signal.signal(signal.SIGTERM, lambda *_: sys.exit(128 + signal.SIGTERM))
        signal.signal(signal.SIGTSTP, self._pause)
        self._write(ENTER)
        return self

    def _pause(self, *_: object) -> None:
        """Ctrl-Z: the terminal is that of the shell, until `fg`."""
        self.__exit__()
        os.kill(os.getpid(), signal.SIGTSTP)
        self.__enter__().show(self._last)

    def show(self, lines: list[str]) -> None:
        self._last = lines
        size = os.get_terminal_size(self._stream.fileno())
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
    """Where it is no terminal: a picture each time that something has changed."""

    def __init__(self, stream: TextIO) -> None:
        self._stream = stream
        self._last: list[str] = []

    def __enter__(self) -> 'Log':
        return self

    def show(self, lines: list[str]) -> None:
        news = [line for line in lines[1:] if not line.startswith(CHANGING)]
        if news != self._last:
            self._last = news
            self._stream.write('\n'.join([*lines, '', '']))
            self._stream.flush()

    def __exit__(self, *exception: object) -> None:
        pass


def watch(ask: Callable[[DescribeCluster], DescribeCluster.Answer], until: float | None) -> None:
    """… until Ctrl-C, or until this moment of the monotonic clock.  Raises NoAnswer if there is
    none at first: later, it may come back."""
    lines, trouble = lines_of(ask(DescribeCluster())), ''
    terminal = sys.stdout.isatty() and os.environ.get('TERM') != 'dumb'
    with suppress(KeyboardInterrupt), Screen(sys.stdout) if terminal else Log(
            sys.stdout) as picture:
        while True:
            picture.show([utc(time.time()), trouble, *map(printable, lines)])
            left = INTERVAL if until is None else until - time.monotonic()
            if left <= 0:
                break
            time.sleep(min(left, INTERVAL))
            try:
                lines, trouble = lines_of(ask(DescribeCluster())), ''
            except NoAnswer as error:
                trouble = 'neoctl: %s' % printable(str(error))
