"""Lines have priorities in systemd's journal, and nowhere else."""
import os
import subprocess
import sys
from pathlib import Path

import pytest

DAEMON = """
import logging
from neo.runtime.system.logs import Log
log = Log('S1', verbose=True)
for level in logging.DEBUG, logging.INFO, logging.WARNING:
    log(level, 'message')
try:
    1 / 0
except ZeroDivisionError:
    logging.exception('several lines')
"""


def stderr_of(code: str, stream: Path, journal: Path) -> list[str]:
    journal.touch()
    status = journal.stat()
    with stream.open('w') as file:
        subprocess.run([sys.executable, '-c', code], stderr=file, env={
            **os.environ, 'JOURNAL_STREAM': '%d:%d' % (status.st_dev, status.st_ino)})
    return stream.read_text().splitlines()


def test_each_line_has_its_priority(tmp_path: Path) -> None:
    lines = stderr_of(DAEMON, tmp_path / 'journal', tmp_path / 'journal')
    assert [line[:3] for line in lines[:3]] == ['<7>', '<6>', '<4>']
    assert {line[:3] for line in lines[3:]} == {'<3>'}
    assert 'ZeroDivisionError' in lines[-1]


def test_a_redirected_stream_has_no_priorities(tmp_path: Path) -> None:
    lines = stderr_of(DAEMON, tmp_path / 'file', tmp_path / 'journal')
    assert lines and not any(line.startswith('<') for line in lines)


@pytest.mark.release
@pytest.mark.parametrize('command, arguments', [
    ('neomaster', ['-f', os.devnull + '/neo.conf']), ('neobackup', ['--list', os.devnull])])
def test_a_failure_is_an_error(command: str, arguments: list[str], tmp_path: Path) -> None:
    code = 'from neo.scripts.%s import main; main(%r)' % (command, arguments)
    line, = stderr_of(code, tmp_path / 'journal', tmp_path / 'journal')
    assert line.startswith('<3>%s: ' % command)
