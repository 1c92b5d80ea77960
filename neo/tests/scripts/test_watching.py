"""What `neoctl watch` writes."""
import fcntl
import io
import os
import pty
import signal
import struct
import termios
from contextlib import suppress

import pytest

from ...commands.watch import ENTER, HOME, LEAVE, Log, Screen, fitted


def written(theirs: int) -> str:
    """All that came to this terminal, which nobody writes to any more."""
    said = b''
    with suppress(OSError):                     # that is how its end is told
        while part := os.read(theirs, 10000):
            said += part
    os.close(theirs)
    return said.decode()


def test_it_fits_the_window() -> None:
    assert fitted(['12345', '1234567', 'x', 'y'], 6, 3) == ['12345', '1234…', '… 2 …']
    assert fitted(['a', 'b'], 80, 2) == ['a', 'b']


def test_pictures_are_drawn_over_each_other_and_the_last_one_stays() -> None:
    theirs, ours = pty.openpty()
    fcntl.ioctl(ours, termios.TIOCSWINSZ, struct.pack('HHHH', 3, 20, 0, 0))
    with os.fdopen(ours, 'w') as stream, Screen(stream) as screen:
        screen.show(['one', 'two'])
        screen.show(['three'])
    said = written(theirs)
    assert said.count(HOME) == 2 and '\x1b[2J' not in said
    assert said.endswith(LEAVE + 'three\r\n')


def test_signals_leave_the_terminal_as_it_was() -> None:
    child, theirs = pty.fork()
    if not child:
        try:
            with Screen(os.fdopen(1, 'w')) as screen:
                screen.show(['one'])
                os.kill(os.getpid(), signal.SIGTSTP)    # without a shell, it goes on at once
                os.kill(os.getpid(), signal.SIGTERM)
        except SystemExit as end:
            os._exit(int(str(end.code)))
        finally:
            os._exit(1)
    assert os.waitstatus_to_exitcode(os.waitpid(child, 0)[1]) == 128 + signal.SIGTERM
    said = written(theirs)
    left = LEAVE + 'one\r\n'
    assert left + ENTER in said and said.endswith(left)


def test_a_log_has_news_only(capsys: pytest.CaptureFixture[str]) -> None:
    stream = io.StringIO()
    log = Log(stream)
    for time, tid, state in ('1', '5', 'RUNNING'), ('2', '6', 'RUNNING'), ('3', '6', 'STOPPING'):
        log.show([time, 'state ' + state, 'last_tid ' + tid])
    assert stream.getvalue() == '1\nstate RUNNING\nlast_tid 5\n\n3\nstate STOPPING\nlast_tid 6\n\n'
