"""A storage rewrites its file while the collector reads, and swaps it only for that very pack."""
import os
from collections.abc import Iterator
from contextlib import closing
from pathlib import Path
from typing import Any

import pytest

from neo.cluster.nodes.roles import READER
from neo.protocol.limits import AMOUNTS, LAZY_COMMIT, SPACE_INTERVAL, SPACE_LOW_MOST
from neo.protocol.packets import ListCurrent
from neo.protocol.types import MAX_ID, Pack
from neo.storage.base import CLEAN
from neo.storage.engine.sqlite.sqlite import SqliteEngine
from neo.storage.pack_rewrites import Rewrites
from neo.storage.replication.cleanup import LEFTOVERS

from ..engine.test_packs import COLLECTED, tids, write
from .script import ROWS, TTID, record
from .test_moved_rows import beginning
from .test_packing import packed, put_in_force

TID = 107
PACK = Pack(TID, 120, 0)
HISTORY = list(range(100, 110))
BEGINS = 'the pack rewrites the database file, because there is much to remove'


@pytest.fixture
def script(tmp_path: Path) -> Iterator[Any]:
    with closing(SqliteEngine('file:%s/data?synchronous=OFF' % tmp_path, 0)) as engine:
        script = beginning(engine=engine, amounts=AMOUNTS._replace(rewrite_least=0))
        work(script)
        yield script


def work(script: Any) -> None:
    script.slices()
    script.wait(LAZY_COMMIT)


def announce(script: Any, tid: int = TID, packs: bool = True) -> bool:
    answer = script.a.ask(ListCurrent(0, tid + 1, ROWS, False, packs))
    work(script)
    return bool(answer.is_rewriting)


def has_new_file(script: Any) -> bool:
    return os.path.exists(script.engine.path + '-rewrite')


def run(script: Any, table: Any) -> bool:
    """Pack, and return whether the file of the early rewrite has become the database."""
    early = os.open(script.engine.path + '-rewrite', os.O_PATH)
    put_in_force(script, table)
    work(script)
    is_used = os.path.samestat(os.fstat(early), os.stat(script.engine.path))
    os.close(early)
    assert not has_new_file(script)
    return is_used


@pytest.mark.parametrize('collected', [0, TID])
def test_nothing_is_removed_until_the_pack_begins(script: Any, collected: int) -> None:
    assert announce(script) and announce(script, TID - 1)
    script.commit(script.a, script.m, TTID + 110, 110, record(0, 109))
    script.wait(SPACE_INTERVAL)
    work(script)
    assert tids(script.engine, 0) == [*HISTORY, 110] and not script.engine.changed
    assert run(script, packed(1, 2, PACK._replace(collected=collected)))
    assert tids(script.engine, 0) == [107, 108, 109, 110]
    assert script.logged.count(BEGINS) == 1


@pytest.mark.parametrize('tid', [TID - 1, TID + 1])
def test_another_pack_does_not_use_the_file(script: Any, tid: int) -> None:
    announce(script)
    assert not run(script, packed(1, 2, PACK._replace(tid=tid)))
    assert tids(script.engine, 0)[0] == tid


@pytest.mark.parametrize('partitions, run', [(ROWS[1:], 1), (ROWS, 2)])
def test_a_pack_of_other_objects_does_not_use_the_file(script: Any, partitions: tuple[int, ...],
                                                       run: int) -> None:
    announce(script)
    script.node.placement = script.node.placement._replace(run=run)
    script.node.packing.rewrites.is_due(PACK, partitions, 0)
    assert not has_new_file(script)


def test_an_object_that_was_collected_meanwhile_is_removed(script: Any) -> None:
    announce(script)
    write(script.engine, 1, (110, COLLECTED))
    assert not run(script, packed(1, 2, PACK._replace(collected=110)))
    assert tids(script.engine, 1) == [110]


def test_an_undo_meanwhile_keeps_its_data(script: Any) -> None:
    announce(script)
    write(script.engine, 1, (110, 102))
    assert not run(script, packed(1, 2, PACK))
    assert script.engine.load(1, MAX_ID)[4] == b'102'


@pytest.mark.parametrize('event', ['client leaves', 'primary leaves', 'timeout', 'full disk'])
def test_the_file_is_deleted(script: Any, event: str, monkeypatch: pytest.MonkeyPatch) -> None:
    if event == 'timeout':
        monkeypatch.setattr('neo.storage.pack_rewrites.NOTICE_TIMEOUT', 1)
    assert announce(script) and has_new_file(script)
    if event == 'client leaves':
        script.a.leave()
    elif event == 'primary leaves':
        script.m.leave()
        assert not has_new_file(script)
    elif event == 'full disk':
        script.engine.promise(1, 1 << 60, 1)
    script.wait(SPACE_INTERVAL)
    work(script)
    assert not has_new_file(script) and tids(script.engine, 0) == HISTORY
    if 'leaves' not in event:
        assert not announce(script) and announce(script, TID + 1)


def test_only_a_client_that_packs_begins_a_rewrite(script: Any) -> None:
    assert not announce(script, packs=False) and not has_new_file(script)
    script.node.clients['C1'].peer.role = READER
    assert not announce(script)


def test_dry_runs_and_unattended_collections_are_not_sent_to_the_readers(script: Any) -> None:
    assert announce(script)
    assert not announce(script, packs=False) and has_new_file(script)


def test_a_running_pack_goes_first(script: Any) -> None:
    put_in_force(script, packed(1, 2, PACK))
    assert not announce(script, TID + 1)


@pytest.mark.parametrize('other', [CLEAN, LEFTOVERS])
def test_other_removals_go_first(script: Any, other: str) -> None:
    rewrites = script.node.packing.rewrites
    script.node.want_slices(other)
    assert not rewrites.is_due(PACK, ROWS, 0)
    script.node.no_slices(other)
    assert rewrites.is_due(PACK, ROWS, 0)


def test_a_large_disk_keeps_more_space_free(script: Any) -> None:
    script.node.space.seen = script.node.space.seen._replace(size=1 << 50)
    announce(script)
    assert script.node.packing.rewrites._order.spare == SPACE_LOW_MOST


def test_a_corrupt_file_is_reported(script: Any) -> None:
    script.engine._write('UPDATE obj SET tid = 100.5, data = NULL WHERE tid = 100', ())
    announce(script)
    assert not has_new_file(script) and 'does not match the records' in str(script.logged)


def test_an_obstacle_is_logged_again_only_after_progress(script: Any) -> None:
    rewrites = Rewrites(script.node, script.node.conditions)
    for removed, slices, lines in (0, 1, 1), (10, 1, 1), (100, 3, 2):
        assert rewrites.is_due(PACK, ROWS, removed)
        for _ in range(slices):
            rewrite = rewrites.slice(1000)
        rewrite.abandon('of a test')
        rewrites.slice(1000)
        script.turn()
        script.engine.commit()
        assert script.logged.count('the pack continues in place, because of a test') == lines
