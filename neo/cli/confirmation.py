"""The guard of all destructive commands (docs/design/operators.md, "The guard")."""
import os
import select
import signal
import sys
import termios
import tty
from collections.abc import Callable
from contextlib import ExitStack, suppress
from typing import Literal, Protocol

from ..cluster.formatting import printable
from ..runtime.system.output import check_shown

COUNTDOWN = 10                  # seconds
UNCHANGED = 'nothing was changed'
Unasked = Literal['count down', 'refuse', 'proceed']


class Flags(Protocol):
    """-y and -n, which `effects.declare` gives to each destructive command."""
    yes: bool
    dry_run: bool


class Declined(Exception):
    """The guard has stopped a command before it changed anything."""


def guard(options: Flags, cluster: str, loss: str, question: str | None = None,
          unasked: Unasked = 'count down', about: str = '') -> None:
    """Name the cluster and the loss on stderr, then the lines `about` the cluster, and return if
    the command may continue.

    Without -y, ask the `question` on a terminal.  If there is no question or no terminal, do what
    `unasked` says.  Raise Declined or KeyboardInterrupt.  The caller handles -n before, and
    checks afterwards that the loss is still the same.
    """
    lines = ('Cluster %s: %s' % (cluster, loss)).split('\n') + about.splitlines()
    text = '\n'.join(map(printable, lines))
    if question and not options.yes and is_terminal():
        print(text, file=sys.stderr)
        if not confirmed(question):
            raise Declined(UNCHANGED)
    elif options.yes or unasked == 'proceed':
        print(text, file=sys.stderr, flush=True)
    elif unasked == 'refuse':
        raise Declined('%s. Nothing was changed: add -y to accept that' % text.replace('\n', '. '))
    else:
        count_down(text)


def is_terminal() -> bool:
    return all(stream.isatty() for stream in (sys.stdin, sys.stdout, sys.stderr))


def confirmed(question: str) -> bool:
    """Ask the question.  It is declined if it, or anything before it, could not be shown."""
    try:
        print(question + ' (yes/no) ', end='')          # `input` would ignore a failed write
        check_shown()
        return input().strip().lower() in ('y', 'yes')
    except OSError:
        return False
    except EOFError:
        print()
        return False


def count_down(text: str, wait: Callable[..., tuple[object, ...]] = select.select) -> None:
    """Write `text`, then a line each second.  Raise Declined or KeyboardInterrupt."""
    try:
        with ExitStack() as cleanup:
            keyboard = _watch_keyboard(cleanup)
            key = 'any key' if keyboard else 'Ctrl-C'
            print(text, file=sys.stderr)
            for left in range(COUNTDOWN, 0, -1):
                print('Continuing in %d s: press %s to cancel (-y skips this wait)' % (left, key),
                      file=sys.stderr)
                check_shown()
                if any(wait(keyboard, [], [], 1)) or _is_output_closed():
                    raise Declined(UNCHANGED)
            # This write fails if the SSH connection was closed during the last second.
            print('Continuing now', file=sys.stderr)
            check_shown()
    except (OSError, termios.error) as error:
        raise Declined('%s: %s' % (UNCHANGED, error)) from error
    except KeyboardInterrupt:
        raise KeyboardInterrupt(UNCHANGED) from None


def _is_output_closed() -> bool:
    """On a shared SSH connection (ControlMaster), Ctrl-C closes stdout, but not stderr."""
    if not hasattr(select, 'poll'):
        return False
    poll = select.poll()
    with suppress(OSError):             # the stream has no descriptor
        poll.register(sys.stdout, select.POLLERR)
    # macOS cannot poll a terminal, and reports POLLNVAL.
    return any(mask != select.POLLNVAL for _, mask in poll.poll(0))


def _watch_keyboard(cleanup: ExitStack) -> list[int]:
    """Return the descriptor that any key makes readable, if the standard input is a terminal."""
    mask = signal.pthread_sigmask(signal.SIG_BLOCK, [signal.SIGTTOU])   # it stops a background job
    cleanup.callback(signal.pthread_sigmask, signal.SIG_SETMASK, mask)
    if not sys.stdin.isatty():
        return []
    terminal = sys.stdin.fileno()
    with suppress(OSError):             # only the controlling terminal has background jobs
        if os.tcgetpgrp(terminal) != os.getpgrp():
            return []
    # By default, these signals would leave the terminal without echo.
    for number in signal.SIGHUP, signal.SIGTERM, signal.SIGQUIT, signal.SIGTSTP:
        if signal.getsignal(number) == signal.SIG_DFL:
            cleanup.callback(signal.signal, number, signal.SIG_DFL)
            signal.signal(number, signal.default_int_handler)
    cleanup.callback(termios.tcsetattr, terminal, termios.TCSAFLUSH, termios.tcgetattr(terminal))
    tty.setcbreak(terminal, termios.TCSANOW)    # a key that was pressed earlier counts too
    return [terminal]
