"""How commands begin, whoever starts them."""
import os
import signal
import subprocess
import sys
from pathlib import Path

import pytest

from neo.scripts import start

BEGIN = 'import sys; from neo.scripts.start import %s as main; sys.exit(main())'


@pytest.mark.parametrize('command', ['neoctl', 'neomigrate', 'neomaster'])
def test_ctrl_c_while_it_is_loaded(command: str) -> None:
    """-X importtime tells how far that is.  A small pipe keeps it from getting much further."""
    with subprocess.Popen(
            [sys.executable, '-X', 'importtime', '-c', BEGIN % command, '-c', 'test'],
            stderr=subprocess.PIPE, bufsize=0, pipesize=4096) as process:
        assert process.stderr is not None
        for line in process.stderr:
            if line.endswith(b' argparse\n'):   # the first one that each of them needs
                process.send_signal(signal.SIGINT)
                break
        rest = process.stderr.read().decode()
    assert process.returncode in (-signal.SIGINT, 130)
    assert 'Traceback' not in rest and 'KeyboardInterrupt' not in rest


@pytest.mark.long
def test_streams_that_are_closed_or_know_few_characters(tmp_path: Path) -> None:
    begin = sys.executable, '-c', BEGIN % 'neoctl'
    subprocess.run(['sh', '-c', '"$@" <&- >&-', 'sh', *begin, 'cert', 'init', '--dir', tmp_path],
                   check=True)
    assert (tmp_path / 'ca.crt').exists()
    said = subprocess.run([*begin, '--help'], env={**os.environ, 'PYTHONIOENCODING': 'ascii'},
                          check=True, stdout=subprocess.PIPE).stdout
    assert rb'HOST:PORT[,\u2026]' in said


def test_all_commands_begin_there() -> None:
    for command in ('neomaster', 'neostorage', 'neoadmin', 'neoctl', 'neomigrate', 'neobackup',
                    'neosimple'):
        assert getattr(start, command).args == (command,)
