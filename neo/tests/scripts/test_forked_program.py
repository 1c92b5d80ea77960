"""A forked program behaves like one that Popen has started."""
import signal
import subprocess
import sys
from pathlib import Path

import pytest

from ..daemons import DEADLINE, wait_for
from ..forkserver import ROOT

PARENT = '''
import sys
from neo.setup.install.forked_program import ForkedProgram
sys.path.append(sys.argv[1])
print('once', end=' ')
program = ForkedProgram('child', ['größe'])
assert program.stdout.readline() == 'größe?\\n'
if sys.argv[2] == 'leaves':
    sys.exit()
program.stdin.write('yes\\n')
lines = program.stdout.readlines()
program.communicate()
print(program.returncode, *lines[-1:], end='')
'''
CHILD = '''
import os, pathlib, sys
print(sys.argv[1] + '?')
answer = sys.stdin.readline()
'''


def run(directory: Path, ending: str, parent: str = 'answers') -> str:
    (directory / 'child.py').write_text(CHILD + ending)
    return subprocess.check_output([sys.executable, '-c', PARENT, directory, parent], cwd=ROOT,
                                   text=True, timeout=DEADLINE)


@pytest.mark.parametrize('ending, result', [
    ('print(answer.strip(), end="")', '0 yes'),
    ('print("no", file=sys.stderr); sys.exit(3)', '3 no\n'),
    ('sys.exit("a reason")', '1 a reason\n'),
    ('raise ValueError("a bug")', '1 ValueError: a bug\n'),
    ('os.kill(os.getpid(), %d)' % signal.SIGKILL, '-9')])
def test_its_status_and_output_arrive(tmp_path: Path, ending: str, result: str) -> None:
    assert run(tmp_path, ending) == 'once ' + result


def test_its_input_ends_with_its_parent(tmp_path: Path) -> None:
    note = tmp_path / 'answer'
    run(tmp_path, 'pathlib.Path(%r).write_text(repr(answer))' % str(note), 'leaves')
    wait_for(lambda: note.exists() and note.read_text() == "''", 'the end of the input')
