"""A storage that has met a destroyed page does not forget it."""
from pathlib import Path

import pytest

from neo.protocol.packets import Digest, DigestHistory, FoundEqual
from neo.protocol.types import RecordPosition
from neo.storage.engine.interface import BrokenData
from neo.storage.engine.sqlite.sqlite import SqliteEngine

from ..engine.samples import break_page
from .filled import again, cells
from .script import TTID, Script, record


def create(directory: Path) -> str:
    path = str(directory / 'data.sqlite')
    script = Script(SqliteEngine(path))
    script.m = script.join()
    script.recover(script.m, cells=cells(1, 1, 'UUUU'))
    client = script.client()
    for tid in range(100, 110):
        records = [record(150 * tid + number, None, b'x') for number in range(150)]
        script.commit(client, script.m, TTID + tid, tid, *records)
    stop(script)
    return path


@pytest.fixture
def path(tmp_path: Path) -> str:
    path = create(tmp_path)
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


def check(script: Script, partition: int) -> None:
    """Read a partition as a check does, and find it equal to the other copies."""
    for is_metadata in True, False:
        position = RecordPosition(0, None)
        while position.tid < 5000:
            ask = Digest(partition, is_metadata, position, RecordPosition(5000, None))
            position = script.m.ask(ask).next
    script.m.say(FoundEqual((partition,)))


@pytest.fixture
def marked(tmp_path: Path) -> Script:
    """A storage whose disk has failed one read, which names no record."""
    script = start(create(tmp_path))
    script.node.conditions.broken(BrokenData('a page is corrupt'))
    stop(script)
    return start(script.engine.path)


def test_a_page_that_names_no_record_is_known_after_a_restart(tmp_path: Path) -> None:
    path = create(tmp_path)
    break_page(path, 'trans', 0)
    script = start(path)
    check(script, 0)
    assert 'corrupt' in script.node.conditions.text and not script.node.damage.places
    stop(script)
    script = start(path)
    assert 'corrupt' in script.node.conditions.text
    for partition in range(4):
        check(script, partition)
    assert 'corrupt' in script.node.conditions.text
    stop(script)


def test_the_repair_of_a_record_leaves_the_mark_of_a_page(marked: Script) -> None:
    marked.node.conditions.broken(BrokenData('an intact record is corrupt', (100, 1)))
    marked.wait(1)
    assert not marked.node.damage.places
    assert marked.node.conditions.text == 'corrupt data: a page is corrupt'
    stop(marked)


def test_the_mark_ends_when_all_partitions_have_been_read(marked: Script) -> None:
    for partition in range(4):
        assert 'corrupt' in marked.node.conditions.text
        check(marked, partition)
    assert 'corrupt' not in marked.node.conditions.text
    stop(marked)
    script = start(marked.engine.path)
    assert 'corrupt' not in script.node.conditions.text
    stop(script)


def test_a_check_that_began_before_the_page_was_met_leaves_the_mark(marked: Script) -> None:
    for partition in range(3):
        check(marked, partition)
    marked.node.conditions.broken(BrokenData('a page is corrupt'))
    check(marked, 3)
    marked.m.say(FoundEqual((0, 1, 2)))
    assert 'corrupt' in marked.node.conditions.text
    stop(marked)


def test_only_the_start_and_the_end_of_the_mark_are_committed(tmp_path: Path) -> None:
    script = start(create(tmp_path))

    def saved() -> object:
        script.wait(5)
        assert not script.engine.changed
        return script.engine.get('destroyed')

    for partition in range(4):
        check(script, partition)
    assert saved() is None
    for message in 'first', 'second':
        script.node.conditions.broken(BrokenData(message))
        assert saved() == 'first'
    for partition in range(4):
        check(script, partition)
    assert saved() == ''
    stop(script)


def test_a_database_without_a_cluster_gets_no_mark() -> None:
    script = Script()
    script.node.conditions.broken(BrokenData('a page is corrupt'))
    assert script.node.state.is_new
