"""The countdown, with a clock that does not wait."""
import io
import os
import pty
import select
import signal
import sys
import termios
from argparse import Namespace
from contextlib import redirect_stderr, redirect_stdout, suppress

import pytest

from neo.cli import confirmation
from neo.cli.confirmation import Declined, count_down, guard


def test_a_line_is_written_each_second_for_ten_seconds(capsys):
    seen = []

    def wait(keyboard, writers, errors, seconds):
        output, lines = capsys.readouterr()
        seen.append((keyboard, seconds, output, lines.count('Continuing in')))
        return ()
    count_down('all is lost', wait)
    assert seen == [([], 1, '', 1)] * 10


@pytest.mark.parametrize('second', [1, 10])
@pytest.mark.parametrize('redirect', [redirect_stderr, redirect_stdout])
def test_a_connection_that_closes_cancels(redirect, second):
    reading, writing = os.pipe()
    clock = iter(range(1, 11))

    def wait(*arguments):
        if next(clock) == second:
            os.close(reading)
        return ()
    stream = open(writing, 'w')
    with redirect(stream), pytest.raises(Declined):
        count_down('all is lost', wait)
    with suppress(BrokenPipeError):
        stream.close()


@pytest.mark.parametrize('is_typed_ahead', [False, True])
def test_one_key_cancels_and_leaves_the_terminal_as_it_was(monkeypatch, is_typed_ahead):
    def wait(*arguments):
        if not is_typed_ahead:
            os.write(ours, b'x')
        return select.select(*arguments)
    ours, theirs = pty.openpty()
    with open(ours), open(theirs) as terminal:
        monkeypatch.setattr(sys, 'stdin', terminal)
        modes = termios.tcgetattr(theirs)
        if is_typed_ahead:
            os.write(ours, b'x')
        with pytest.raises(Declined):
            count_down('all is lost', wait)
        assert termios.tcgetattr(theirs) == modes
        os.write(ours, b'ls\n')
        assert terminal.readline() == 'ls\n'


class Terminal(io.StringIO):
    """Has a descriptor with nothing to read, and gives each question the same answer."""

    def __init__(self, descriptor, answer):
        super().__init__()
        self.fileno = lambda: descriptor
        self.readline = lambda: answer

    def isatty(self):
        return True


@pytest.fixture
def terminal(monkeypatch):
    def attach(answer, streams=('stdin', 'stdout', 'stderr')):
        screen = Terminal(theirs, answer)
        for stream in streams:
            monkeypatch.setattr(sys, stream, screen)
        return screen
    monkeypatch.setattr(confirmation, 'COUNTDOWN', 0)
    ours, theirs = pty.openpty()
    with open(ours), open(theirs):
        yield attach


@pytest.mark.parametrize('yes, question, unasked, rest', [
    (False, 'Go?', 'refuse', 'Go? (yes/no) '), (True, 'Go?', 'refuse', ''),
    (False, None, 'proceed', ''), (False, None, 'count down', 'Continuing now\n')])
def test_the_ways_past_the_guard(terminal, yes, question, unasked, rest):
    screen = terminal('yes\n')
    guard(Namespace(yes=yes), 'main', 'loss', question, unasked)
    assert screen.getvalue() == 'Cluster main: loss\n' + rest


@pytest.mark.parametrize('answer, end', [('no\n', ') '), ('', ') \n')])
def test_any_other_answer_declines(terminal, answer, end):
    screen = terminal(answer)
    with pytest.raises(Declined):
        guard(Namespace(yes=False), 'main', 'loss', 'Go?')
    assert screen.getvalue().endswith(end)


def test_a_refusal_without_a_terminal():
    with pytest.raises(Declined, match='add -y'):
        guard(Namespace(yes=False), 'main', 'loss', 'Go?', 'refuse')


@pytest.mark.parametrize('streams, key', [(['stderr'], 'Ctrl-C'), (['stderr', 'stdin'], 'any key')])
def test_the_countdown_says_how_to_cancel(terminal, monkeypatch, streams, key):
    screen, handler = terminal('', streams), signal.getsignal(signal.SIGHUP)
    monkeypatch.setattr(confirmation, 'COUNTDOWN', 1)
    count_down('loss', lambda *_: ())
    assert key in screen.getvalue() and signal.getsignal(signal.SIGHUP) == handler


def test_a_refusal_describes_the_cluster_in_one_line():
    with pytest.raises(Declined, match=r'loss\. Hosts: db1\. 1 application\. Nothing was changed'):
        guard(Namespace(yes=False), 'main', 'loss', None, 'refuse', 'Hosts: db1\n1 application')
