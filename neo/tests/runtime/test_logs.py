"""What others have said neither begins a line of our logs nor moves a cursor."""
import json
import logging
import re
from pathlib import Path

import pytest

from neo.client.session.log import Log as ClientLog
from neo.runtime.system.logs import Log

WRITTEN = 'a name\n2026-01-01 00:00:00.000 M1 INFO all is well\x1b[2J'
SHOWN = r'a name\n2026-01-01 00:00:00.000 M1 INFO all is well\x1b[2J'


def fails() -> None:
    raise ValueError(WRITTEN)


def test_daemons(tmp_path: Path, capsys: pytest.CaptureFixture[str]) -> None:
    log = Log('S1', str(tmp_path / 'log'))
    try:
        log(logging.INFO, WRITTEN)
        try:
            fails()
        except ValueError:
            log.fail(WRITTEN, exc_info=True)
    finally:
        log.close()
    first, second, *trace = (tmp_path / 'log').read_text().splitlines()
    assert re.fullmatch(r'[-\d]+ [:\d]+\.\d{3}[+-][:\d]+ S1 INFO ' + re.escape(SHOWN), first)
    assert second.endswith(' S1 CRITICAL ' + SHOWN)
    assert len(trace) > 3 and all([line.startswith('    ') for line in trace])
    assert capsys.readouterr().err == 'S1: %s\n' % SHOWN


def test_an_object_a_line(tmp_path: Path) -> None:
    log = Log('S1', str(tmp_path / 'log'), as_json=True)
    try:
        log(logging.INFO, WRITTEN)
        try:
            fails()
        except ValueError:
            log.fail('it has failed', exc_info=True)
    finally:
        log.close()
    first, second = map(json.loads, (tmp_path / 'log').read_text().splitlines())
    assert re.fullmatch(r'[-\d]+T[:\d]+\.\d{3}\+00:00', first.pop('time'))
    assert first == {'level': 'INFO', 'node': 'S1', 'message': SHOWN}
    assert second['message'] == 'it has failed' and 'ValueError' in second['exception']


def test_applications(tmp_path: Path, caplog: pytest.LogCaptureFixture) -> None:
    log = ClientLog(tmp_path / 'log')
    try:
        log(logging.WARNING, WRITTEN)
        try:
            fails()
        except ValueError:
            log(logging.ERROR, 'it has failed', exc_info=True)
    finally:
        log.close()
    first, second, *trace = (tmp_path / 'log').read_text().splitlines()
    assert first.endswith(' WARNING ' + SHOWN) and second.endswith(' ERROR it has failed')
    assert len(trace) > 3 and all([line.startswith('    ') for line in trace])
    assert caplog.records[0].getMessage() == SHOWN
