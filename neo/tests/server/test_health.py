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

    def run(server, *options):
        return subprocess.check_output([script, '--health', *options], env=server.environment,
                                       text=True, stderr=subprocess.STDOUT, timeout=DEADLINE)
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


@pytest.fixture
def port(tmp_path, monkeypatch):
    monkeypatch.setenv('NEO_CONTAINER', 'yes')
    port = HealthPort(tmp_path)
    listener, = port.sockets
    with listener:
        yield port


@pytest.fixture
def volume(tmp_path):
    return SimpleNamespace(environment={**os.environ, 'NEO_DIR': str(tmp_path)})


def answered(check, volume, port, problem):
    """Return the output of a check that the port answers."""
    with ThreadPoolExecutor() as threads:
        output = threads.submit(check, volume)
        assert select.select(port.sockets, [], [], DEADLINE)[0]
        port.answer(lambda: problem)
        return output.result()


def test_the_script_gets_no_pass_from_an_unhealthy_server(check, volume, port):
    assert answered(check, volume, port, 'neostorage hangs') == FULL_CHECK


def test_the_script_gets_no_pass_from_a_silent_server(check, volume, port):
    assert check(volume) == FULL_CHECK


def test_the_script_gets_no_pass_from_another_server(tmp_path, check, volume, port):
    file = tmp_path / 'health-port'
    number, token = file.read_text().split()
    file.write_text('%s %s\n' % (number, '0' * len(token)))
    assert answered(check, volume, port, '') == FULL_CHECK


def test_the_script_leaves_a_check_with_options_to_the_program(check, volume, port):
    """They may name another volume than that of the environment."""
    assert check(volume, '--dir', 'other') == 'the program got --health --dir other\n'
    assert not select.select(port.sockets, [], [], 0)[0]


def test_a_server_starts_although_it_cannot_write_the_file(tmp_path, monkeypatch):
    """As on a full disk."""
    monkeypatch.setenv('NEO_CONTAINER', 'yes')
    (tmp_path / 'health-port').mkdir()
    for listener in HealthPort(tmp_path).sockets:
        listener.close()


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
