"""A storage that has met a destroyed page of its tid index does not forget it."""
from pathlib import Path

import pytest

from neo.protocol.packets import DigestHistory
from neo.storage.engine.sqlite.sqlite import SqliteEngine

from ..engine.samples import break_page
from .filled import again, cells
from .script import TTID, Script, record


@pytest.fixture
def path(tmp_path: Path) -> str:
    path = str(tmp_path / 'data.sqlite')
    script = Script(SqliteEngine(path))
    script.m = script.join()
    script.recover(script.m, cells=cells(1, 1, 'UUUU'))
    client = script.client()
    for tid in range(100, 110):
        records = [record(150 * tid + number, None, b'x') for number in range(150)]
        script.commit(client, script.m, TTID + tid, tid, *records)
    stop(script)
    break_page(path, 'obj_tid_oid', 1)
    return path


def start(path: str) -> Script:
    script = Script(SqliteEngine(path))
    again(script, 'UUUU')
    return script


def stop(script: Script) -> None:
    script.make_durable()
    script.engine.close()


def scan(script: Script, partitions: tuple[int, ...]) -> int:
    """Read up to the damage, and let the storage try to repair it.  Return the number of calls."""
    client = script.client('C9')
    answer = client.ask(DigestHistory(False, 0, None, 5000, partitions))
    calls = 1
    while type(answer) is DigestHistory.Answer:
        calls += 1
        answer = client.ask(DigestHistory(False, *answer.next, 5000, partitions))
    script.wait(.5)
    return calls


def test_the_damage_is_known_after_a_restart(path: str) -> None:
    script = start(path)
    scan(script, (0, 1, 2, 3))
    stop(script)
    script = start(path)
    script.wait(.5)
    assert 'corrupt' in script.node.conditions.text
    stop(script)


def test_the_damage_is_known_after_it_has_spread_to_the_blamed_key(path: str) -> None:
    script = start(path)
    scan(script, (0, 1, 2, 3))
    stop(script)
    break_page(path, 'obj_tid_oid', 0)
    script = start(path)
    script.wait(.5)
    assert 'corrupt' in script.node.conditions.text
    stop(script)


def test_a_scan_of_some_partitions_blames_no_intact_record(path: str) -> None:
    """The storage would read that record again, and report the damage as resolved."""
    script = start(path)
    assert scan(script, (0, 1)) < 20
    assert 'corrupt' in script.node.conditions.text
    stop(script)
