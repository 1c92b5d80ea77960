"""A storage keeps blocks of the reference index only while they are wanted, and it has room."""
from typing import Any

import pytest

from neo.cluster.records import columns
from neo.protocol import limits
from neo.protocol.limits import INDEX_SPAN, INDEX_TRIMMED
from neo.protocol.packets import ListCurrent, LoadIndex, LoadObjects, StoreIndex, TrimIndex
from neo.protocol.types import MAX_ID, ErrorCode

from .script import PARTITIONS, ROWS, TTID, Script, record


@pytest.fixture
def script() -> Any:
    script = Script()
    script.m = script.serve()
    script.a = script.client()
    return script


def keys(script: Any) -> Any:
    return script.engine.index_keys(0, MAX_ID, 1000)


def test_trimming_takes_several_requests(script: Any) -> None:
    for number in range(INDEX_TRIMMED + 3):
        for variant in 0, 1:
            script.a.ask(StoreIndex(number, variant, b'block'))
    trim = TrimIndex(1, 1000, (2,))
    assert [script.a.ask(trim).more for _ in range(3)] == [True, True, False]
    assert keys(script) == [0, 1, 4, 5]
    assert [script.a.ask(LoadIndex(number, 1)).block for number in (2, 3)] == [b'block', b'']


def test_blocks_of_a_partition_that_has_moved_are_dropped(script: Any) -> None:
    for number in 0, 1, PARTITIONS + 1:
        script.a.ask(StoreIndex(number, 0, b'block'))
    script.node.readable -= {1}
    assert script.a.ask(StoreIndex(1, 0, b'block')).error == ErrorCode.NOT_HERE
    script.a.ask(TrimIndex(0, 1000, (0, 1, PARTITIONS + 1)))
    assert keys(script) == [0]


def test_nothing_is_stored_when_space_is_low(script: Any) -> None:
    script.engine.capacity = limits.FREE_SPACE_RESERVE + limits.SPACE_LOW // 2
    script.node.space.refresh()
    assert type(script.a.ask(StoreIndex(0, 0, b'block'))) is StoreIndex.Answer
    script.commit(script.a, script.m, TTID, 100, record(1))
    assert keys(script) == [] and script.a.load(1).tid == 100


@pytest.mark.parametrize('packet', [
    StoreIndex(0, 2, b''), LoadIndex(MAX_ID, 0), TrimIndex(2, 1, ()), TrimIndex(0, MAX_ID, ())])
def test_blocks_that_cannot_exist(script: Any, packet: Any) -> None:
    assert script.a.ask(packet).error == ErrorCode.REFUSED


def test_a_commit_in_doubt_is_not_listed_or_loaded_until_it_is_acknowledged(script: Any) -> None:
    script.a.voted(TTID, record(3), record(INDEX_SPAN + 4))
    script.m.lock(TTID, 100)
    requests = [script.a.say(ListCurrent(0, 101, ROWS, False)),
                script.a.say(LoadObjects((2, 3), 101, ROWS, False))]
    assert script.a.quiet()
    script.m.unlock(TTID)
    script.wait(0.01)
    listed, loaded = map(script.a.answer_to, requests)
    assert [*map(list, columns.decompress(listed.serials, 'HQ', 100))] == [[3], [100]]
    assert listed.next == INDEX_SPAN + 4
    assert [it.oid for it in loaded.records] == [3] and loaded.covered == 2
