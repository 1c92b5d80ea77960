"""What neomigrate does, between two FileStorages: no cluster is needed for it."""
import io
import os
import re
import shutil
from collections import deque

import pytest
import transaction
import ZEO
from ZODB.FileStorage import FileStorage
from ZODB.MappingStorage import MappingStorage
from ZODB.serialize import referencesf
from ZODB.tests.hexstorage import HexStorage
from ZODB.TimeStamp import TimeStamp
from ZODB.utils import z64

from ...cli.progress import Progress
from ...copying.filestorage import FileSide, NewFileSide
from ...copying.migration import Differ, Migration
from ...copying.sides import Batch, Side, StorageSide
from ...history.errors import Interrupted, MigrationError
from ...history.records import Past, digest
from . import databases
from .copies import migrate, records, silence


def stop_after(number):
    """Says yes when it has been asked so often."""
    answers = deque([False] * number)
    return lambda: not answers or answers.popleft()


def test_everything_is_copied(source, destination):
    job = migrate(source, destination)
    assert records(source) == records(destination)
    assert job.total == len(records(source))


def test_the_odd_history_is_odd(source):
    """The other tests rest on it."""
    found = records(source)
    assert any(not revisions for *_, revisions in found)
    assert any(data_txn and data for *_, all in found for _, data, data_txn in all.values())
    assert any(data is None for *_, all in found for _, data, _ in all.values())
    tids = {tid: all for tid, *_, all in found}
    assert any(tids[data_txn][oid][2] for *_, all in found for oid, (_, _, data_txn) in all.items()
               if data_txn), 'no pointer to a pointer'


def test_packed(tmp_path, destination):
    source = str(tmp_path / 'packed.fs')
    databases.packed(source)
    assert 'p' in {status for _, status, *_ in records(source)}
    migrate(source, destination)
    assert records(source) == records(destination)


def test_in_use(source, destination):
    """Its lock is not needed; what is committed later is not copied."""
    storage = FileStorage(source)
    try:
        migrate(source, destination)
    finally:
        storage.close()


def test_on_its_way(source, destination):
    """A transaction that is not finished is at the end of the file."""
    storage = FileStorage(source)
    txn = databases.TransactionMetaData()
    storage.tpc_begin(txn)
    storage.store(storage.new_oid(), bytes(8), b'x' * 100_000, '', txn)
    storage.tpc_vote(txn)
    try:
        assert migrate(source, destination).total == len(records(source))
        with open(source, 'rb') as file:
            content = file.read()
    finally:
        storage.tpc_abort(txn)
        storage.close()
    cut = content[:-80_000]
    with open(source, 'wb') as file:
        file.write(cut)
    os.remove(destination)
    migrate(source, destination)


@pytest.mark.parametrize('quick', [False, True])
def test_again_and_more(source, destination, quick):
    migrate(source, destination)
    first = len(records(source))
    databases.append(source, 3)
    job = migrate(source, destination, quick=quick)
    assert job.total == first + 3
    assert records(source) == records(destination)


def test_quick_compares_the_end_only(source, destination):
    migrate(source, destination)
    total = len(records(source))
    from_, to = FileSide(source), NewFileSide(destination)
    shown = io.StringIO()
    job = Migration(from_, to, Progress(shown, terminal=True), tail=2)
    job.run(quick=True)
    to.close()
    assert 'comparing' in shown.getvalue() and '-' not in shown.getvalue()     # no speed below 0
    assert (job.skipped, job.compared, job.copied, job.total) == (total - 2, 2, 0, total)


def test_interrupted(source, destination):
    with pytest.raises(Interrupted):
        migrate(source, destination, stop_after(3), batch=2)
    there = records(destination)
    assert 0 < len(there) < len(records(source))
    with pytest.raises(Interrupted):        # while it compares
        migrate(source, destination, stop_after(1))
    migrate(source, destination)
    assert records(source) == records(destination)


def test_interrupted_where_a_pack_has_left_nothing(tmp_path, destination):
    source = str(tmp_path / 'emptied.fs')
    databases.emptied(source, 10)
    with pytest.raises(Interrupted):
        migrate(source, destination, stop_after(1), batch=4)
    migrate(source, destination)
    assert records(source) == records(destination)


@pytest.mark.parametrize('quick', [False, True])
def test_another_history(source, destination, quick, tmp_path):
    databases.odd_history(destination, large=100)
    before = records(destination)
    with pytest.raises(Differ):
        migrate(source, destination, quick=quick)
    assert records(destination) == before
    with pytest.raises(Differ) as error:
        migrate(source, destination)
    assert '%#018x' % int.from_bytes(records(source)[0][0], 'big') in str(error.value)


def test_more_than_the_source(source, destination):
    shutil.copy(source, destination)
    databases.append(destination)
    last = records(destination)[-1][0].hex().lstrip('0')
    with pytest.raises(Differ, match=last):
        migrate(source, destination)


def test_one_byte(source, destination):
    shutil.copy(source, destination)
    with open(destination, 'r+b') as file:
        place = file.read().index(b'set to 3')
        file.seek(place + 7)
        file.write(b'8')
    with pytest.raises(Differ, match="description b'set to 8' instead of b'set to 3'"):
        migrate(source, destination)


@pytest.mark.parametrize('place', [0.1, 0.5, 0.9])
def test_damaged(source, destination, place):
    """Whatever its iterator thinks of it: all or an error."""
    tids = [tid for tid, *_ in records(source)]
    with open(source, 'r+b') as file:
        content = file.read()
        file.seek(content.index(tids[int(len(tids) * place)]) + 9)
        file.write(b'\xff')                 # the length of a transaction
    with pytest.raises(MigrationError, match='damaged at byte'):
        migrate(source, destination)


# -- packs between two copies ------------------------------------------------------------------
def pack(path, before):
    """Up to the transaction that is so many before the last one."""
    tid = records(path)[-1 - before][0]
    storage = FileStorage(path)
    storage.pack(TimeStamp(tid).timeTime(), referencesf)
    storage.close()


@pytest.mark.parametrize('packed', ['source', 'destination'])
def test_a_pack_between_two_copies(source, destination, packed):
    """That is said, and so is the way on."""
    databases.append(source, 10)
    migrate(source, destination)
    side = source if packed == 'source' else destination
    pack(side, before=5)
    databases.append(source, 3)
    with pytest.raises(Differ, match='%s was packed after .* --quick.* a new file' % side):
        migrate(source, destination)
    with pytest.raises(Differ, match='was packed after .* differs. Copy everything again'):
        migrate(source, destination, quick=True)
    from_, to = FileSide(source), NewFileSide(destination)
    job = Migration(from_, to, silence(), tail=4)
    job.run(quick=True)
    job.check()
    to.close()
    assert job.copied == 3 and records(source)[-8:] == records(destination)[-8:]


# -- what a FileStorage has no room for ----------------------------------------------------------
def past_with(**fields):
    return Past(**dict(dict(tid=1 << 60, status=' ', user=b'', description=b'', extension=b'',
                            revisions=[(0, b'x', None)]), **fields))


@pytest.mark.parametrize('name, long, kept, said', [
    ('description', b'/a/path' * 10_000, (b'/a/path' * 10_000)[:65535], 'truncated to 65535'),
    ('user', 'é'.encode() * 40_000, 'é'.encode() * 32767, 'user has 80000 bytes, .* 65534'),
    ('user', b'\x80' * 70_000, b'\x80' * 65535, 'user has 70000 bytes, .* 65535'),
    ('user', b'x' * 65535, b'x' * 65535, None),
    ('extension', b'x' * 65536, b'', 'extension has 65536 bytes, and was not copied')])
def test_what_is_too_long_for_a_file(destination, name, long, kept, said):
    """The rest is copied, and what was lost is told, now and whenever it is compared."""
    class Source(Side):
        def transactions(self, start=0):
            return iter([past_with(**{name: long}), past_with(tid=(1 << 60) + 1)])
    for _ in range(2):
        to = NewFileSide(destination)
        job = Migration(Source('source'), to, silence())
        job.run()
        job.check()
        job.verify()
        assert list(to.shortened) == ([1 << 60] if said else [])
        assert said is None or re.search(said, to.shortened[1 << 60])
        first, second = to.transactions()
        assert getattr(first, name) == kept and second == past_with(tid=(1 << 60) + 1)
        to.close()


def test_wrapped_files_are_files(tmp_path):
    wrapped = HexStorage(FileStorage(str(tmp_path / 'wrapped.fs')))
    side = StorageSide('zconfig:it', wrapped)
    assert len(side.fit(past_with(user=b'x' * 70_000)).user) == 65535
    side.close()
    assert StorageSide('memory', MappingStorage()).fit(past_with(user=b'x' * 70_000)).user[65535:]


def test_a_server_of_zeo(tmp_path, source):
    """Its FileStorage takes no long descriptions."""
    address, stop = ZEO.server(str(tmp_path / 'served.fs'), str(tmp_path / 'served'))
    to = StorageSide('zeo', ZEO.client(address, blob_dir=str(tmp_path / 'cache'))).to_write()
    try:
        job = Migration(FileSide(source), to, silence())
        job.run()
        job.verify()
        assert job.total == len(records(source))
        long = Past(to.last_tid() + 1, ' ', b'', b'x' * 70_000, b'', [])
        assert list(to.write([Batch([to.fit(long)], 0)]))
        assert list(to.shortened.values()) == [
            'its description has 70000 bytes, truncated to 65535']
        blobs, files = str(tmp_path / 'blobs.fs'), str(tmp_path / 'files')
        databases.with_blobs(blobs, files)
        with pytest.raises(MigrationError, match='zeo cannot store blobs'):
            list(to.write([Batch(list(FileSide(blobs, files).transactions()), 0)]))
    finally:
        to.close()
        stop()


def test_empty(tmp_path, destination):
    source = str(tmp_path / 'source.fs')
    FileStorage(source).close()
    assert migrate(source, destination).total == 0


def test_hints_that_lead_nowhere(source, tmp_path):
    """Other storages may say that data come from a transaction that they do not have."""
    storage = FileStorage(source, read_only=True)
    side = StorageSide('source', storage)
    past = list(side.transactions())
    assert past == list(FileSide(source).transactions())
    oid, data, data_tid = next(r for p in past for r in p.revisions if r[1] and r[2])
    assert side._known(oid, data, data_tid) == (oid, data, data_tid)
    assert side._known(oid, data + b'x', data_tid) == (oid, data + b'x', None)
    assert side._known(oid, data, data_tid + 1) == (oid, data, None)
    assert list(side.transactions(past[3].tid)) == past[3:]
    side.close()
    transaction.abort()


# -- what is compared -------------------------------------------------------------------------
def test_what_was_copied_is_read_back(source, destination):
    from_, to = FileSide(source), NewFileSide(destination)
    job = Migration(from_, to, silence(), batch=3)
    job.run()
    assert not job.checked
    with open(destination, 'r+b') as file:
        place = file.read().index(b'set to 3')
        file.seek(place + 7)
        file.write(b'8')
    with pytest.raises(Differ, match='differs from what was copied, in transactions'):
        job.check()
    to.close()


def test_what_was_copied_and_lost(source, destination):
    from_, to = FileSide(source), NewFileSide(destination)
    job = Migration(from_, to, silence())
    job.run()
    to.close()
    os.truncate(destination, os.path.getsize(destination) // 2)
    job.destination = NewFileSide(destination)
    with pytest.raises(Differ, match='differs from what was copied'):
        job.check()
    job.destination.close()


def test_digests_see_everything():
    one = Past(5, ' ', b'u', b'd', b'e', [(1, b'x', None), (2, b'y', 3), (4, None, None)])
    others = [one._replace(tid=6), one._replace(status='p'), one._replace(user=b''),
              one._replace(description=b''), one._replace(extension=b''),
              one._replace(revisions=one.revisions[:2]),
              one._replace(revisions=[(1, b'x', 3), *one.revisions[1:]]),
              one._replace(revisions=[(1, b'', None), *one.revisions[1:]]),
              one._replace(revisions=[(1, None, None), *one.revisions[1:]]),
              one._replace(revisions=[(1, b'z', None), *one.revisions[1:]]),
              one._replace(revisions=[(9, b'x', None), *one.revisions[1:]])]
    found = {digest([past]) for past in [one, *others]} | {digest([]), digest([one, one])}
    assert len(found) == len(others) + 3
    assert digest([one]) == digest([one._replace(revisions=one.revisions[::-1])])


def test_an_object_that_is_twice_in_a_transaction(tmp_path, destination):
    """The last one is kept, which is what readers of the file get; and that is known."""
    source = str(tmp_path / 'twice.fs')
    databases.stored_twice(source)
    job = migrate(source, destination)
    tids = [tid for tid, *_ in records(source)]
    assert job.source.superseded == {(int.from_bytes(tids[1], 'big'), 0)}
    before, after = FileStorage(source, read_only=True), FileStorage(destination, read_only=True)
    for tid in tids:
        assert before.loadSerial(z64, tid) == after.loadSerial(z64, tid)
    before.close()
    after.close()
    assert [record.data for t in FileStorage(destination).iterator() for record in t] == [
        b'zero', b'second', b'third', b'first']


def test_the_same_data_twice_are_nothing_to_speak_of(source, destination):
    assert migrate(source, destination).source.superseded == set()
