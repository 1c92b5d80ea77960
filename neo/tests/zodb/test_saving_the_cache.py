"""The single steps of a CacheFile, without its thread: when it saves, and what it accepts."""
import io
import logging
import os
import sys
import threading
import time
from collections.abc import Callable, Iterator
from contextlib import closing
from pathlib import Path
from types import SimpleNamespace
from typing import Any, cast

import pytest
from ZODB.utils import p64, z64

from ...client.cache.cache_file import (BLOCK, LATEST, MAGIC, SHARE, CacheFile, Unusable, read,
                                        reason)
from ...client.exception import StorageClosed
from ...runtime.system.locks import Once
from ..daemons import Cluster, wait_for
from ..needs import need_root
from .calls import commit

SMALL, LARGE = range(1, BLOCK[1] + 2), range(2001, 2004)        # oids


@pytest.fixture(scope='module')
def cluster() -> Iterator[Cluster]:
    with Cluster() as cluster:
        commit(cluster.client(), *[(p64(oid), z64, b'small') for oid in SMALL],
               *[(p64(oid), z64, os.urandom(BLOCK[0] // 2)) for oid in LARGE])
        yield cluster


class Application:
    """A storage, and a CacheFile for it that has not begun."""

    def __init__(self, cluster: Cluster, folder: Path) -> None:
        self.storage = cluster.client(read_ahead=False)
        self.said: list[tuple[int, str]] = []
        self.file = CacheFile(self.storage._access, str(folder), 'zope', 'test',
                              lambda level, text, **_: self.said.append((level, text)))
        self.path = folder / 'zope-test-1.cache'

    def load(self, oids: Any) -> None:
        for oid in oids:
            self.storage.load(p64(oid))

    def save(self) -> None:
        self.file._save(str(self.path))

    def blocks(self) -> list[int]:
        """Return how many revisions each block of the file has."""
        with open(self.path, 'rb') as file:
            return [len(block) for block in read(file)][1:]

    def close(self) -> None:
        self.file.close()
        self.storage.close()


class Waits(Once):
    """Each wait calls the next step, and returns its result.  After the last one, it is set."""

    def __init__(self, *steps: Callable[[], Any]) -> None:
        super().__init__()
        self._steps = list(steps)

    def wait(self, seconds: float) -> bool:
        return not self._steps or bool(self._steps.pop(0)())


@pytest.fixture
def one(cluster: Cluster, tmp_path: Path) -> Iterator[Application]:
    with closing(Application(cluster, tmp_path)) as application:
        yield application


@pytest.fixture
def next_one(cluster: Cluster, tmp_path: Path) -> Iterator[Application]:
    with closing(Application(cluster, tmp_path)) as application:
        yield application


# -- writing --------------------------------------------------------------------------------------
def test_it_is_due_after_many_changes_or_a_long_time(one: Application) -> None:
    one.load(range(1, 41))
    one.save()
    one.file._when -= LATEST + 1
    assert not one.file._is_due()
    one.load([41])
    assert one.file._is_due()
    one.save()
    one.load([42])
    assert not one.file._is_due()
    one.load(range(43, 43 + int(80 * SHARE)))
    assert one.file._is_due()


def test_blocks_are_limited_in_bytes_and_in_revisions(one: Application) -> None:
    for oids, blocks in ((), []), (LARGE, [2, 1]), (SMALL, [BLOCK[1], 1]):
        one.storage._access.core.cache.clear()
        one.load(oids)
        one.save()
        assert one.blocks() == blocks


def test_a_revision_that_leaves_the_cache_meanwhile_is_not_saved(one: Application) -> None:
    one.load([1])
    core = one.storage._access.core
    as_of, entries = core.cache_to_save()
    assert list(one.file._blocks(as_of._replace(heard=0), entries))[1:] == [()]


def test_a_client_that_has_not_met_the_cluster_keeps_the_old_file(tmp_path: Path) -> None:
    with Cluster(start=False) as cluster:
        path, storage = tmp_path / 'file', cluster.client(wait=False)
        path.write_bytes(b'old')
        CacheFile(storage._access, str(tmp_path), 'zope', 'test', print)._save(str(path))
        assert path.read_bytes() == b'old'


def test_the_same_failure_is_logged_once(one: Application) -> None:
    one.save()
    one.path.unlink()
    one.path.mkdir()
    one.save()
    one.save()
    assert [level for level, _ in one.said] == [logging.WARNING]


def test_an_unchanged_cache_is_not_written_at_the_end(one: Application) -> None:
    one.file._keep(Waits(), Once())
    assert not one.path.exists() and not one.said


# -- reading --------------------------------------------------------------------------------------
def test_zeros_and_errors_are_explained() -> None:
    with pytest.raises(Unusable, match='corrupt'):
        next(read(io.BytesIO(MAGIC + bytes(100))))
    assert reason(OSError(1, 'why', 'path')) == reason(Unusable('why')) == 'why'


@pytest.mark.parametrize('name', ['', 'a\0b'])
def test_a_name_that_no_file_can_have(name: str) -> None:
    with pytest.raises(ValueError, match='client must be'):
        CacheFile(cast(Any, None), '', name, 'test', print)


def test_the_file_of_another_user_is_not_loaded(one: Application, next_one: Application) -> None:
    need_root()
    one.load([1])
    one.save()
    os.chown(one.path, 12345, -1)
    next_one.file._load(str(one.path))
    assert not len(next_one.storage._access.core.cache) and 'another user' in next_one.said[0][1]


@pytest.mark.parametrize('closes', [False, True])
def test_loading_stops_half_way(one: Application, next_one: Application, closes: bool) -> None:
    """Between two blocks, the storage is closed, or it forgets what has changed."""
    one.load(LARGE)
    one.save()
    access = next_one.storage._access

    class Interrupting(io.BytesIO):
        def read(self, size: Any = -1) -> bytes:
            if len(access.core.cache) and closes:
                next_one.file._closed.set()
            elif len(access.core.cache):
                access.core.changes.since = access.core.heard + 2
            return super().read(size)
    with pytest.raises(StorageClosed if closes else Unusable):
        access.repeat(next_one.file._add_saved, Interrupting(one.path.read_bytes()))
    assert len(access.core.cache) == 2


def test_loading_continues_after_more_changes_than_are_remembered(one: Application,
                                                                  next_one: Application) -> None:
    one.load(LARGE)
    one.save()
    storage, access = next_one.storage, next_one.storage._access
    last = p64(LARGE[-1])
    serials = [one.storage.load(last)[1]]

    class Interrupting(io.BytesIO):
        def read(self, size: Any = -1) -> bytes:
            if len(access.core.cache) and serials:
                commit(one.storage, (last, serials.pop(), one.storage.load(last)[0]))
                wait_for(lambda: storage.lastTransaction() == one.storage.lastTransaction(), 'news')
                access.call(lambda core: core.changes.forget(core.heard))
            return super().read(size)
    access.repeat(next_one.file._add_saved, Interrupting(one.path.read_bytes()))
    assert sorted(access.core.cache.newest) == list(LARGE[:-1])


def test_the_cluster_is_not_waited_for_after_closing(one: Application,
                                                     next_one: Application) -> None:
    one.load([1])
    one.save()
    next_one.file.close()
    access = next_one.storage._access
    as_of = one.storage._access.core.cache_to_save()[0]._replace(heard=1)
    assert isinstance(access.call(
        lambda core: next_one.file._revalidate(core, as_of)).error, StorageClosed)


# -- its thread -----------------------------------------------------------------------------------
def test_no_thread_begins_after_closing(one: Application) -> None:
    one.file.close()
    one.file.begin_anew()
    assert one.file._thread.ident is None and one.file._ended.is_set()


def test_the_master_of_uwsgi_starts_no_thread_and_waits_for_none(
        one: Application, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setitem(sys.modules, 'uwsgi', SimpleNamespace(masterpid=os.getpid, workers=list))
    one.file.begin_anew()
    one.file._loaded = Waits(pytest.fail)
    one.file.wait()
    assert one.file._thread.ident is None


def test_opening_waits_for_a_cache_that_is_being_loaded(one: Application) -> None:
    waited = Once()
    one.file._ended, one.file._loaded = Once(), Waits(waited.set)
    one.file.wait()
    assert waited.is_set()


def test_its_own_thread_does_not_wait_for_itself(one: Application) -> None:
    """A finalizer can close the storage in any thread."""
    one.file._thread, one.file._ended = threading.current_thread(), Waits(pytest.fail)
    one.file.close()
    one.file.leave()
    assert one.file._closed.is_set()


@pytest.mark.parametrize('is_written', [False, True])
def test_closing_joins_the_thread_unless_that_hangs(one: Application, is_written: bool) -> None:
    joins: list[Any] = []

    class Running(threading.Thread):
        def is_alive(self) -> bool:
            return True

        def join(self, timeout: float | None = None) -> None:
            joins.append(timeout)
    one.file._thread, one.file._ended = Running(), Waits(lambda: is_written)
    one.file.close()
    assert len(joins) == is_written


def test_the_thread_saves_when_it_is_due(one: Application) -> None:
    saved = []

    def look(oids: Any = ()) -> None:
        saved.append(one.path.exists())
        one.load(oids)
    one.file._when = time.monotonic()
    one.file._keep(Waits(look, lambda: look([1]), look), Once())
    assert saved == [False, False, True] and one.blocks() == [1]


def test_a_greenlet_in_a_child_leaves_the_file_of_its_parent(
        one: Application, monkeypatch: pytest.MonkeyPatch) -> None:
    getpid, thread = os.getpid, threading.current_thread()

    def fork() -> None:
        one.load([1])
        patch.setattr(os, 'getpid', lambda: getpid() + (threading.current_thread() is thread))
    with monkeypatch.context() as patch:
        one.file._keep(Waits(fork, pytest.fail), Once())
    assert not one.path.exists() and not one.said
