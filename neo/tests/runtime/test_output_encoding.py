"""Text that stdout cannot encode does not change the result of a program."""
import io
import json
import logging
from contextlib import closing, redirect_stderr, redirect_stdout
from pathlib import Path

import pytest

from ...runtime.system.logs import Log
from ...runtime.system.output import print_json, program


def test_it_is_escaped() -> None:
    stream = io.TextIOWrapper(written := io.BytesIO(), 'latin-1')
    with redirect_stdout(stream):
        assert program('test')(lambda: print('/srv/\u044f.fs') or 0)() == 0
    assert written.getvalue() == b'/srv/\\u044f.fs\n'


def printed_json(data: object, encoding: str) -> bytes:
    written = io.BytesIO()
    stream = io.TextIOWrapper(written, encoding, write_through=True)
    with redirect_stdout(stream):
        print_json(data)
    return written.getvalue()


@pytest.mark.parametrize('encoding', ['ascii', 'latin-1', 'cp1251', 'utf-8'])
def test_json_is_valid_in_any_encoding(encoding: str) -> None:
    data = {'Zürich': '\u044f \U0001f600', 'undecodable file name': '\udce9'}
    assert json.loads(printed_json(data, encoding).decode('utf-8')) == data


def test_json_stays_readable_in_utf_8() -> None:
    assert printed_json('Zürich', 'UTF8') == '"Zürich"\n'.encode()


@pytest.mark.parametrize('encoding', ['ascii', 'latin-1'])
def test_a_json_log_is_valid_in_any_encoding(encoding: str, tmp_path: Path) -> None:
    path = tmp_path / 'stderr'
    level = logging.getLogger().level
    with path.open('w', encoding=encoding) as stream, redirect_stderr(stream):
        with closing(Log('S1', as_json=True)) as log:
            log(logging.WARNING, 'Zürich \U0001f600')
    logging.getLogger().setLevel(level)
    assert json.loads(path.read_bytes())['message'] == 'Zürich \U0001f600'
