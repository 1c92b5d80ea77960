"""A log that is blocked, slow or failing neither stops a daemon nor hides what it has lost."""
import json
import logging
import os
import re
import resource
import signal
import socket
import subprocess
import sys
import time
from collections.abc import Iterator
from contextlib import ExitStack, closing, suppress
from pathlib import Path
from typing import TextIO

import pytest

from neo.protocol import limits
from neo.runtime.system.log_writer import LogWriter
from neo.runtime.system.logs import Log

from ..daemons import DEADLINE, wait_for
from ..pipes import fill

DROPPED = r'dropped (\d+) lines of this log'


class Collector:
    """A full pipe or socket, and its reader."""

    def __init__(self, kind: str = 'pipe') -> None:
        if kind == 'socket':
            reader, writer = [end.detach() for end in socket.socketpair()]
        else:
            reader, writer = os.pipe()
        fill(writer)
        os.set_blocking(writer, kind != 'non-blocking pipe')
        os.set_blocking(reader, False)
        self._reader = reader
        self._data = b''
        self.stream: TextIO = open(writer, 'w')

    def read_until(self, text: str) -> list[str]:
        def has_arrived() -> bool:
            with suppress(BlockingIOError):
                while True:
                    self._data += os.read(self._reader, 1 << 20)
            return text.encode() in self._data and self._data.endswith(b'\n')
        wait_for(has_arrived, text)
        return [line for line in self._data.decode().splitlines() if line]

    def close(self) -> None:
        os.close(self._reader)
        self.stream.close()


@pytest.fixture
def collector() -> Iterator[Collector]:
    with closing(Collector()) as made:
        yield made


@pytest.fixture
def small_buffer(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(limits, 'LOG_BUFFER', 1000)
    monkeypatch.setattr(limits, 'LOG_WAIT', 0.01)


@pytest.fixture
def patient(monkeypatch: pytest.MonkeyPatch) -> None:
    """Let each line be written before the call returns, however busy this machine is."""
    monkeypatch.setattr(limits, 'LOG_WAIT', DEADLINE)
    monkeypatch.setattr(limits, 'LOG_WAIT_BURST', 2 * DEADLINE)


@pytest.mark.usefixtures('small_buffer')
@pytest.mark.parametrize('kind', ['pipe', 'non-blocking pipe', 'socket'])
def test_each_line_is_written_in_order_or_counted(kind: str) -> None:
    with closing(Collector(kind)) as collector, closing(LogWriter(collector.stream)) as writer:
        for number in range(1000):
            writer.write('%09d' % number, 0)
        lines = collector.read_until('%09d' % 999)
    expected = 0
    for line in lines:
        if notice := re.match(DROPPED, line):
            expected += int(notice[1])
        else:
            assert int(line) == expected
            expected += 1
    assert expected == 1000
    assert 100 < len(lines) < 210       # a full buffer, and what the thread had taken before


@pytest.mark.usefixtures('patient')
def test_a_healthy_log_has_each_line_when_the_call_returns(tmp_path: Path) -> None:
    with closing(Log('S1', str(tmp_path / 'log'))) as log:
        for number in range(100):
            log(logging.INFO, str(number))
            assert (tmp_path / 'log').read_text().endswith(' %d\n' % number)


def test_a_log_that_keeps_stalling_is_no_longer_awaited(
        collector: Collector, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(limits, 'LOG_WAIT_BURST', limits.LOG_WAIT)
    with closing(LogWriter(collector.stream)) as writer:
        writer.write('first', 0)        # this uses up the budget
        collector.read_until('first')
        fill(collector.stream.fileno())
        began = time.monotonic()
        monkeypatch.setattr(limits, 'LOG_WAIT', DEADLINE)
        writer.write('second', 0)
        assert time.monotonic() - began < DEADLINE / 2
        collector.read_until('second')


@pytest.mark.usefixtures('small_buffer')
def test_the_notice_has_the_format_of_the_log(
        collector: Collector, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(sys, 'stderr', collector.stream)
    with closing(Log('S1', as_json=True)) as log:
        for number in range(100):
            log(logging.INFO, 'line %d' % number)
        records = [json.loads(line) for line in collector.read_until('line 99')]
    notice = next(record for record in records if re.match(DROPPED, record['message']))
    assert (notice['level'], notice['node']) == ('WARNING', 'S1')
    assert records == sorted(records, key=lambda record: record['time'])


@pytest.mark.usefixtures('patient')
def test_lines_that_a_full_disk_refuses_are_counted(tmp_path: Path) -> None:
    path = tmp_path / 'log'
    before = resource.getrlimit(resource.RLIMIT_FSIZE)
    with path.open('a') as stream, closing(LogWriter(stream)) as writer:
        with ExitStack() as stack:
            stack.callback(resource.setrlimit, resource.RLIMIT_FSIZE, before)
            resource.setrlimit(resource.RLIMIT_FSIZE, (8, before[1]))
            for text in 'first', 'second', 'third':
                writer.write(text, 0)
        writer.write('fourth', 0)
    first, part, notice, last = path.read_text().splitlines()
    assert (first, part, last) == ('first', 'se', 'fourth')
    assert notice.startswith('dropped 2 lines')


@pytest.mark.usefixtures('small_buffer')
def test_a_rotation_does_not_wait_for_the_new_file(tmp_path: Path) -> None:
    path = tmp_path / 'log'
    with closing(Log('S1', str(path))) as log:
        path.unlink()
        os.mkfifo(path)                 # opening it blocks, as on a hanging disk
        log.reopen()
        log(logging.INFO, 'after the rotation')
        with path.open() as reader:
            assert reader.readline().endswith('S1 INFO after the rotation\n')


def test_a_failed_rotation_continues_in_the_old_file(tmp_path: Path) -> None:
    path = tmp_path / 'log'
    with closing(Log('S1', str(path))) as log:
        path.rename(tmp_path / 'old')
        path.mkdir()
        log.reopen()
        log(logging.INFO, 'afterwards')
    error, last = (tmp_path / 'old').read_text().splitlines()
    assert 'S1 ERROR cannot reopen the log file' in error
    assert last.endswith('afterwards')


CRASH = """
import logging, sys
from neo.protocol import limits
from neo.runtime.system.logs import Log
limits.LOG_BUFFER = 1000
limits.LOG_EXIT_WAIT = float(sys.argv[1])
log = Log('S1', *sys.argv[2:])
for number in range(100):
    log(logging.INFO, 'line %d' % number)
try:
    1 / 0
except ZeroDivisionError:
    log.fail('stopped by an error', exc_info=True)
print('closing', flush=True)
log.close()
sys.exit(3)
"""


def crash(stack: ExitStack, collector: Collector, *arguments: object) -> subprocess.Popen[bytes]:
    """Start a process that logs too much and fails.  Return when it is about to exit."""
    process = subprocess.Popen([sys.executable, '-c', CRASH, *map(str, arguments)],
                               stdout=subprocess.PIPE, stderr=collector.stream)
    stack.enter_context(process)
    stack.callback(process.send_signal, signal.SIGKILL)
    assert process.stdout is not None
    os.set_blocking(process.stdout.fileno(), False)
    wait_for(process.stdout.readline, 'the process is about to exit')
    return process


def test_the_last_words_wait_for_the_collector(collector: Collector) -> None:
    with ExitStack() as stack:
        process = crash(stack, collector, DEADLINE)
        text = '\n'.join(collector.read_until('S1: stopped by an error'))
        assert process.wait(DEADLINE) == 3
    assert re.search(DROPPED + '.*CRITICAL stopped by an error.*ZeroDivisionError', text, re.DOTALL)


def test_a_process_exits_although_its_pipe_stays_full(collector: Collector) -> None:
    with ExitStack() as stack:
        assert crash(stack, collector, 0.01).wait(DEADLINE) == 3


def test_the_failure_reaches_stderr_although_the_log_file_hangs(
        collector: Collector, tmp_path: Path) -> None:
    os.mkfifo(tmp_path / 'log')
    with ExitStack() as stack:
        unread = os.open(tmp_path / 'log', os.O_RDWR)
        stack.callback(os.close, unread)
        fill(unread)
        crash(stack, collector, DEADLINE, tmp_path / 'log')
        assert collector.read_until('S1: ') == ['S1: stopped by an error']


FORK = """
import logging, os, sys
from neo.runtime.system.logs import Log
log = Log('S1', sys.argv[1])
log(logging.INFO, 'parent')
if not os.fork():
    os.closerange(3, 100)
    log(logging.INFO, 'child')
    log.close()
    os._exit(0)
os.wait()
"""


def test_a_forked_reader_logs_to_stderr(tmp_path: Path) -> None:
    done = subprocess.run([sys.executable, '-W', 'ignore', '-c', FORK, str(tmp_path / 'log')],
                          capture_output=True, text=True, timeout=DEADLINE, check=True)
    assert re.fullmatch(r'.* S1 INFO child\n', done.stderr)
    assert re.fullmatch(r'.* S1 INFO parent\n', (tmp_path / 'log').read_text())
