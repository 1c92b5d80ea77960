"""The health check as the image runs it: every few seconds, so it has to be cheap."""
import os
import select
import shutil
import signal
import subprocess
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path
from types import SimpleNamespace

import pytest

from neo.server.supervision.health_port import HealthPort

from ..daemons import DEADLINE, wait_for

ROOT = Path(__file__).parents[3]
SCRIPT = ROOT / 'deploy/container/neoserver'
FULL_CHECK = 'the program got --health\n'


@pytest.fixture
def check(tmp_path):
    """Return a function that runs the image's script.  The program behind it only says so."""
    for directory in 'bin', 'libexec':
        (tmp_path / directory).mkdir()
    script = shutil.copy(SCRIPT, tmp_path / 'bin')
    program = tmp_path / 'libexec/neoserver'
    program.write_text('#!/bin/sh\necho the program got "$@"\n')
    program.chmod(0o755)

    def run(server):
        return subprocess.check_output([script, '--health'], env=server.environment, text=True,
                                       stderr=subprocess.STDOUT)
    return run


@pytest.mark.release
def test_only_a_doubt_starts_python(new_server, check):
    server = new_server('volume', CLUSTER='main')
    assert check(server) == FULL_CHECK
    server.start()
    wait_for(lambda: check(server) == 'healthy\n', 'health')

    server.process.send_signal(signal.SIGSTOP)
    assert check(server) == FULL_CHECK
    server.process.send_signal(signal.SIGCONT)
    wait_for(lambda: check(server) == 'healthy\n', 'health')

    # The file of an earlier start may name the port of another server.
    file = server.directory / 'health-port'
    current = file.read_text()
    port, token = current.split()
    file.write_text('%s %s\n' % (port, '0' * len(token)))
    assert check(server) == FULL_CHECK

    file.write_text(current)
    server.stop()
    assert check(server) == FULL_CHECK


def test_the_script_gets_no_pass_from_an_unhealthy_server(tmp_path, monkeypatch, check):
    monkeypatch.setenv('NEO_CONTAINER', 'yes')
    port = HealthPort(tmp_path)
    listener, = port.sockets
    volume = SimpleNamespace(environment={**os.environ, 'NEO_DIR': str(tmp_path)})
    with listener, ThreadPoolExecutor() as threads:
        output = threads.submit(check, volume)
        assert select.select([listener], [], [], DEADLINE)[0]
        port.answer(lambda: 'neostorage hangs')
        assert output.result() == FULL_CHECK


def test_the_script_finds_the_program_with_any_path(tmp_path, check):
    environment = {'PATH': str(tmp_path / 'bin'), 'NEO_DIR': str(tmp_path)}
    assert check(SimpleNamespace(environment=environment)) == FULL_CHECK


def test_a_clone_on_windows_keeps_the_line_ends_of_the_script(tmp_path):
    """Docker Desktop builds from such a clone, and no kernel finds `bash\\r`."""
    script = tmp_path / SCRIPT.relative_to(ROOT)
    script.parent.mkdir(parents=True)
    shutil.copy(SCRIPT, script)
    shutil.copy(ROOT / '.gitattributes', tmp_path)
    git = 'git', '-C', tmp_path, '-c', 'core.autocrlf=true'
    subprocess.check_call([*git, 'init', '--quiet'])
    subprocess.check_call([*git, 'add', '.'])
    script.unlink()
    subprocess.check_call([*git, 'checkout', '.'])
    assert b'\r' not in script.read_bytes()
