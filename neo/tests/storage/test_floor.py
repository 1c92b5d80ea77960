"""What a storage does about the floor of two copies (docs/design/floor.md)."""
import pytest

from neo.cluster.notes.declared import LIFTED_FLOOR, LiftedFloor
from neo.protocol import limits
from neo.protocol.packets import DiskFull, KeepNotes, Store
from neo.protocol.types import Cell, CellState, ErrorCode, Note
from neo.simulation.engine.memory import MemoryEngine

from .filled import cells, put_in_force
from .script import PARTITIONS, TTID, Script, record
from .test_up_to_date import asked


def one_of_three(readable: int, is_lifted: bool) -> Script:
    """S1 is among so many readable copies, and has room for 1 MiB."""
    script = Script(MemoryEngine(capacity=limits.FREE_SPACE_RESERVE + limits.MiB))
    script.m = script.serve()
    if is_lifted:
        content = LIFTED_FLOOR.encode([LiftedFloor('', (2 ** PARTITIONS - 1,))])
        script.m.say(KeepNotes((Note(LIFTED_FLOOR.name, 1, 0, *content),)))
    states = [CellState.UP_TO_DATE] * readable + [CellState.OUT_OF_DATE] * (3 - readable)
    row = tuple(Cell('S%d' % number, int(state)) for number, state in enumerate(states, 1))
    put_in_force(script, cells(1, 2, 'UUUU')._replace(replicas=2, rows=(row,) * PARTITIONS))
    return script


@pytest.mark.parametrize('readable, is_lifted, leaves', [
    (3, False, True), (2, False, False), (2, True, True), (1, True, False)])
def test_a_full_storage_refuses_writes_if_commits_need_it(readable: int, is_lifted: bool,
                                                          leaves: bool) -> None:
    script = one_of_three(readable, is_lifted)
    answer = script.client().ask(Store(TTID, (record(1, data=bytes(2 * limits.MiB)),), ()))
    assert answer.error == (ErrorCode.NOT_HERE if leaves else ErrorCode.FULL)
    assert script.m.hears(DiskFull) == leaves


@pytest.mark.parametrize('readable, is_lifted, status', [(2, False, 200), (1, False, 503),
                                                         (1, True, 200)])
def test_the_last_copy_is_ready_but_holds_a_rolling_update(readable: int, is_lifted: bool,
                                                           status: int) -> None:
    script = one_of_three(readable, is_lifted)
    code, text = asked(script)
    assert code == status and ('commits wait for a second copy' in text) == (status == 503)
    assert asked(script, '/ready') == (200, 'ok')
