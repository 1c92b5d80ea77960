"""What a shell proposes after the beginning of a command."""
import re
import subprocess

import pytest

from neo.commands.base import completion
from neo.scripts import neoctl

# Instead of a cluster: ids are asked for with the options that were typed.
IDS = 'neoctl() { echo "S1 | storage"; echo "M1 | master"; echo "A$2 | admin"; }\n'


@pytest.mark.parametrize('typed, proposed', [
    ('sto', ['stop']), ('print su', ['summary']), ('--js', ['--json']), ('set prim', ['primary']),
    ('print node st', ['storage']), ('print summary --ch', ['--check']), ('cert n', ['node']),
    ('-a x:1 drain S', ['S1']), ('-a x:1 kill A', ['Ax:1']),
    ('--address=x:1 drain S', ['S1']), ('drop --n', ['--now']), ('drop M', []),
    ('set primary M', ['M1']), ('set pack-gc t', ['true']), ('set cluster R', ['RUNNING']),
    ('top co', ['conflicts']), ('top classes --si', ['--since']), ('nonsense', [])])
def test_bash(typed: str, proposed: list[str]) -> None:
    script = completion.script('bash', neoctl.parser()) + IDS
    words = ['neoctl', *re.findall('[:=]|[^ :=]+', typed)]      # as it splits them
    script += 'COMP_WORDS=(%s) COMP_CWORD=%d; _neoctl; echo "${COMPREPLY[@]}"\n' % (
        ' '.join(words), len(words) - 1)
    found = subprocess.run(['bash', '--norc'], input=script, text=True, capture_output=True)
    assert not found.stderr and found.stdout.split() == proposed
