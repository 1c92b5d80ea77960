"""The line that neoctl shows while it waits."""
import io

from ...cli.progress import IN_LOG, Line


class Terminal(io.StringIO):

    def isatty(self) -> bool:
        return True


def test_on_a_terminal() -> None:
    """It changes in its place, nothing is left of a longer one, and messages are below it."""
    stream = Terminal()
    line = Line(stream)
    line.keep()                          # nothing was shown
    for text in '12 rows', '9 rows', '10 rows':
        line.status(text)
    line.keep()
    line.keep()
    assert stream.getvalue() == '\r12 rows\r9 rows \r10 rows\n'


def test_in_a_log() -> None:
    """One from time to time, if there is something new."""
    now = 0.0
    stream = io.StringIO()
    line = Line(stream, lambda: now)
    for now, text in enumerate(['12 rows'] * 25 + ['9 rows'] * 5 + ['8 rows'] * 20):
        line.status(text)
    line.keep()
    assert IN_LOG == 10 and stream.getvalue() == '12 rows\n9 rows\n8 rows\n'
