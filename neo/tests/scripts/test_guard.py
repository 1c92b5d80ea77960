"""The countdown, with a clock that does not wait."""
import os
import pty
import select
import sys
import termios
from contextlib import redirect_stderr, redirect_stdout, suppress

import pytest

from neo.procedures.confirmation import Declined, count_down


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
