"""Copies without history, from one FileStorage into another one."""
import os
import pickle
import random
import shutil
import tempfile
import time
from collections.abc import Callable, Iterator
from contextlib import closing
from itertools import count
from pathlib import Path
from typing import Any

import pytest
import ZODB
from persistent.mapping import PersistentMapping
from ZODB.blob import Blob, is_blob_record
from ZODB.FileStorage import FileStorage
from ZODB.POSException import UndoError
from ZODB.serialize import referencesf
from ZODB.utils import u64, z64

from ...copying.errors import Differ
from ...copying.latest import Latest
from ...copying.marks import has_placeholders, marked, point_of
from ...copying.plan import Verification
from ...copying.transfers.latest_state import LatestState
from ...copying.transfers.state import check_has_history
from ...history.errors import Interrupted, MigrationError
from ..servers.mariadb import in_memory
from ..transfers import carry_out
from . import databases
from .copies import records
from .endpoints import file_source, file_target, state_copy


class Database:
    """A FileStorage in use, and where it is copied."""

    def __init__(self, directory: str) -> None:
        self.path, self.copy = directory + '/source.fs', directory + '/copy.fs'
        self.db = ZODB.DB(FileStorage(self.path, blob_dir=self.path + '.blobs'))
        self.random = random.Random(0)

    def change(self, times: int = 1) -> None:
        for _ in range(times):
            with self.db.transaction() as connection:
                root, key = connection.root(), self.random.randrange(8)
                value = b'%f' % self.random.random()
                if key not in root:
                    root[key] = Blob(value) if key % 2 else PersistentMapping(value=value)
                elif self.random.random() < .2:
                    del root[key]
                elif key % 2:
                    with root[key].open('w') as file:
                        file.write(value)
                else:
                    root[key]['value'] = value

    def run(self, stop: Callable[[], Any] = bool, with_blobs: bool = True) -> None:
        source = file_source(self.path, self.path + '.blobs' if with_blobs else None, history=False,
                             blobs=with_blobs, verification=Verification.NONE)
        with closing(file_target(self.copy, self.copy + '.blobs')) as destination, (
                tempfile.TemporaryDirectory()) as spool:
            copy = state_copy(source, destination, spool, stop)
            copy.batch = 1
            carry_out(copy)

    def check(self) -> None:
        with opened(self.copy) as copy:
            assert state(copy, copy.lastTransaction()) == state(
                self.db.storage, copy.lastTransaction())


def opened(path: str) -> Any:
    return closing(FileStorage(path, blob_dir=path + '.blobs'))


def state(storage: Any, tid: bytes) -> dict[bytes, tuple[bytes, bytes, bytes | None]]:
    """Return the reachable objects: data, serial, and the contents of a blob."""
    found: dict[bytes, tuple[bytes, bytes, bytes | None]] = {}
    pending = [z64]
    while pending:
        oid = pending.pop()
        data, serial, _ = storage.loadBefore(oid, (u64(tid) + 1).to_bytes(8))
        found[oid] = data, serial, (Path(storage.loadBlob(oid, serial)).read_bytes()
                                    if is_blob_record(data) else None)
        pending += [it for it in referencesf(data) if it not in found]
    return found


@pytest.fixture
def database() -> Iterator[Database]:
    with tempfile.TemporaryDirectory(dir=in_memory()) as directory:
        database = Database(directory)
        database.change(30)
        with closing(database.db):
            yield database


def at(call: int, action: Callable[[], Any]) -> Callable[[], Any]:
    calls = count()
    return lambda: next(calls) == call and action()


def test_each_object_has_one_revision(database: Database) -> None:
    databases.odd_history(database.path + '2', large=1000)
    database.path += '2'
    os.mkdir(database.path + '.blobs')
    database.run()
    source, copy = records(database.path), records(database.copy)
    latest = {oid: (tid, data, None) for *_, found in source
              for oid, (tid, data, _) in found.items()}
    assert sorted(it for *_, found in copy for it in found.items() if it[1][1]) == sorted(
        it for it in latest.items() if it[1][1])
    assert copy[-1][0] == source[-1][0] and {it[1] for it in copy} == {'p'}
    with opened(database.copy) as storage:
        assert storage.new_oid() > max(latest) and not storage.undoLog()


def test_a_deleted_oid_is_not_reused_and_an_undone_blob_is_there(database: Database) -> None:
    for change in ({'blob': Blob(b'first')}, {'new': PersistentMapping()}):
        with database.db.transaction() as connection:
            connection.root().update(change)
    highest = change['new']._p_oid
    for undone in range(2):
        if undone:
            with database.db.transaction() as connection, connection.root()['blob'].open(
                    'w') as file:
                file.write(b'second')
        with database.db.transaction() as connection:
            database.db.undo(database.db.undoLog(0, 1)[0]['id'],
                             connection.transaction_manager.get())
    database.run()
    database.check()
    with opened(database.copy) as storage:
        assert storage.new_oid() > highest
        with pytest.raises(KeyError):
            storage.load(highest)
        with pytest.raises(UndoError), ZODB.DB(storage).transaction() as connection:
            connection.db().undo(database.db.undoLog(0, 1)[0]['id'],
                                 connection.transaction_manager.get())


def test_superseded_blobs_are_not_needed(database: Database) -> None:
    for _, _, _, _, _, found in records(database.path):
        for oid, (tid, data, _) in found.items():
            if is_blob_record(data) and database.db.storage.load(oid)[1] != tid:
                os.remove(database.db.storage.loadBlob(oid, tid))
    database.run()
    database.check()


@pytest.mark.parametrize('interrupts', [False, True])
@pytest.mark.parametrize('call', range(3, 75, 8))
def test_the_source_commits_and_packs(database: Database, call: int, interrupts: bool) -> None:
    def move_on() -> bool:
        database.change(6)
        database.db.pack(time.time() + 1)
        return interrupts
    first = database.db.lastTransaction()
    before = state(database.db.storage, first)
    try:
        database.run(at(call, move_on))
    except Interrupted:
        database.run()
    with opened(database.copy) as copy:
        last = copy.lastTransaction()
        assert state(copy, last) == (before if last == first else state(database.db.storage, last))


def test_a_deletion_after_a_pack_that_overtakes_the_copy(database: Database) -> None:
    with database.db.transaction() as connection:
        connection.add(page := PersistentMapping())
    packed = time.time()
    database.change()
    storage = database.db.storage

    def delete_and_pack() -> None:
        databases.with_storage(
            storage, lambda txn: storage.deleteObject(page._p_oid, page._p_serial, txn))
        storage.pack(packed, referencesf, gc=False)
    database.run(at(0, delete_and_pack))
    with opened(database.copy) as copy, pytest.raises(KeyError):
        copy.load(page._p_oid)


def test_any_error_after_a_pack_restarts_the_copy(database: Database) -> None:
    def pack_and_fail() -> None:
        database.db.pack()
        raise FileNotFoundError
    database.run(at(3, pack_and_fail))
    database.check()


def test_collected_objects_are_no_damage_of_the_index(database: Database, tmp_path: Path) -> None:
    source = file_source(database.path, database.path + '.blobs', history=False)
    source.prepare_state(str(tmp_path))
    objects = len(database.db.storage)
    pack = at(0, database.db.pack)
    with closing(source), Latest(str(tmp_path)) as latest:
        LatestState(source, latest, lambda position, number: pack()).index(0)
    assert len(database.db.storage) < objects


def test_a_later_run_brings_the_copy_up_to_date(database: Database) -> None:
    for _ in range(5):
        database.run()
        database.check()
        database.change(4)
    database.change(50)
    database.db.pack(time.time() + 1)
    with pytest.raises(Differ, match='no longer has or never had'):
        database.run()


def test_another_history_is_not_continued(database: Database) -> None:
    shutil.copy(database.path, database.path + '2')
    database.change(3)
    database.run(with_blobs=False)
    copied = records(database.copy)
    with pytest.raises(Differ, match='was begun with --no-blobs'):
        database.run()
    path, database.path = database.path, database.path + '2'
    for _ in range(2):                  # it ends earlier; it has continued differently
        with pytest.raises(Differ, match='does not lead to this state'):
            database.run(with_blobs=False)
        databases.append(database.path)
    assert records(database.copy) == copied
    database.path = path
    databases.append(database.copy)
    database.change()
    with pytest.raises(Differ, match='does not lead to this state'):
        database.run(with_blobs=False)


def test_copies_with_and_without_history_do_not_mix(database: Database) -> None:
    database.run()
    with pytest.raises(Differ, match='was begun without --no-blobs'):
        database.run(with_blobs=False)
    source = file_source(database.path, database.path + '.blobs')
    with closing(file_target(database.copy)) as destination, pytest.raises(
            Differ, match='holds a copy made with --no-history, which'):
        check_has_history(source, destination)
    database.copy = shutil.copy(database.path, database.path + '2')
    with pytest.raises(Differ, match='was not begun with --no-history'):
        database.run()


def test_the_mark_of_placeholders_survives_a_pack(database: Database) -> None:
    shutil.rmtree(database.path + '.blobs')
    database.run(with_blobs=False)
    with opened(database.copy) as storage, closing(ZODB.DB(storage)) as db:
        with db.transaction() as connection:
            blobs = {key: it for key, it in connection.root().items() if key % 2}
            assert {it.open().read() for it in blobs.values()} == {b''}
            connection.root().clear()
            connection.root().update([max(blobs.items(), key=lambda it: it[1]._p_serial)])
        db.pack(time.time() + 1)
    side = file_source(database.copy, database.copy + '.blobs')
    side.survey_history(time.time())
    assert side.facts().placeholders


def test_a_missing_blob_is_an_error(database: Database) -> None:
    for path in Path(database.path + '.blobs').rglob('*.blob'):
        path.unlink()
    with pytest.raises(MigrationError, match='is missing in .* --lost-blobs'):
        database.run()


@pytest.mark.parametrize('protocol', range(6))
@pytest.mark.parametrize('items', [{}, {'url': 'é' * 100}])
def test_marks_keep_the_extension(protocol: int, items: dict[str, str]) -> None:
    extension = marked(marked(pickle.dumps(items, protocol), 7), 0x1a, True)
    assert pickle.loads(extension) == {
        **items, 'neo.no-history': '0x000000000000001a', 'neo.no-blobs': True}
    assert point_of(extension) == 0x1a and has_placeholders(extension)
