"""The messages and fsyncs of a commit on all nodes, in the order in which they happen."""
import re

import pytest

from ..script.language import rewritten


def steps(storages: int, *commands: str) -> list[str]:
    """Return the name of each packet that these commands cause, and 'commits' for each fsync."""
    script = [f'cluster storages={storages} partitions={storages} clients=2', *commands, '----', '']
    found = re.findall(r'^(?:\w+ -> \w+  |S\d )([\w.]+)', rewritten('\n'.join(script)), re.M)
    return [name for name in found if name != 'KeepNotes']      # once, for tids in the future


@pytest.mark.parametrize('objects', [10, 100])
@pytest.mark.parametrize('k', [1, 3])
@pytest.mark.parametrize('command', ['commit', 'import'])
def test_three_round_trips_and_one_fsync(command: str, k: int, objects: int) -> None:
    values = ' '.join(f'{oid}=new' for oid in range(objects))
    assert steps(k, f'C1 {command} a {values}') == [
        *['Vote'] * k, *['Vote.Answer'] * k, 'Finish', *['Lock', 'commits'] * k,
        *['Lock.Answer'] * k, 'Finish.Answer', *['Unlock'] * k, 'Invalidate']


def test_no_fsync_without_a_finish() -> None:
    assert steps(1, 'quietly C1 commit a 1=old', 'C2 load 1', 'C1 begin b', 'C1 store b 2=new',
                 'C1 vote b', 'C1 abort b') == [
        'Load', 'Load.Answer', 'Vote', 'Vote.Answer', 'Abort']
