"""What bash proposes after the beginning of a command."""
import shlex
import subprocess
import sys
from pathlib import Path

import pytest

from neo.commands.base import completion

from ..daemons import Cluster

# Bash sets these variables at a tab, and calls the function that the script has registered.
TAB = '''
neoctl() { %(python)s -m neo.scripts.neoctl "$@"; }
COMP_LINE=%(line)s
COMP_POINT=${#COMP_LINE}
[[ $(complete -p neoctl) =~ -F\\ ([^ ]+) ]] && ${BASH_REMATCH[1]} neoctl
echo "${COMPREPLY[@]}"
'''


def proposed(typed: str) -> list[str]:
    tab = TAB % {'python': shlex.quote(sys.executable), 'line': shlex.quote('neoctl ' + typed)}
    done = subprocess.run(['bash', '--norc'], input=completion.script('bash') + tab, text=True,
                          capture_output=True, cwd=Path(__file__).parents[3])
    assert not done.stderr
    return sorted(done.stdout.split())


def test_a_command() -> None:
    assert proposed('-a 127.0.0.1:1 print su') == ['summary']


@pytest.mark.release
@pytest.mark.parametrize('typed, words', [
    ('sto', ['stop']), ('--js', ['--json']), ('print node st', ['storage']),
    ('print summary --ch', ['--check']), ('cert n', ['node']), ('drop --n', ['--now']),
    ('set pack-gc t', ['true']), ('set cluster R', ['RUNNING']), ('top co', ['conflicts']),
    ('top classes --si', ['--since']), ('-f pyproject.t', ['pyproject.toml']), ('nonsense', []),
    ('-f no-such-file drain S', []), ('truncate pyproject.t', []),
    ('install pyproject.t', ['pyproject.toml'])])
def test_options_and_values(typed: str, words: list[str]) -> None:
    assert proposed(typed) == words


@pytest.mark.release
def test_nodes() -> None:
    with Cluster(admin=True) as cluster:
        address = str(cluster.admin_port)
        assert proposed('-a %s drain S' % address) == ['S1']
        assert proposed('--address=%s drain S' % address) == ['S1']
        assert proposed('-a %s drop M' % address) == []
        assert proposed('-a %s set primary M' % address) == ['M1']


def test_other_commands_do_not_import_argcomplete() -> None:
    program = ('import sys; from neo.scripts import neoctl; neoctl.main([]);'
               ' sys.exit("argcomplete" in sys.modules)')
    subprocess.run([sys.executable, '-c', program], check=True, capture_output=True)
