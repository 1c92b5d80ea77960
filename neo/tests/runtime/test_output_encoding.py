"""Text that stdout cannot encode does not change the result of a program."""
import io
from contextlib import redirect_stdout

from ...runtime.system.output import program


def test_it_is_escaped() -> None:
    stream = io.TextIOWrapper(written := io.BytesIO(), 'latin-1')
    with redirect_stdout(stream):
        assert program('test')(lambda: print('/srv/\u044f.fs') or 0)() == 0
    assert written.getvalue() == b'/srv/\\u044f.fs\n'
