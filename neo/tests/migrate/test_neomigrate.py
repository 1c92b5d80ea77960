"""The command neomigrate, with real clusters."""
import os
import signal
import time

import pytest
import ZODB
from transaction import TransactionManager
from ZODB.blob import Blob, is_blob_record
from ZODB.FileStorage import FileStorage
from ZODB.utils import p64, u64, z64

from ...client.Storage import Storage
from ...cluster.ids import tid_at
from ..commands import Command
from ..daemons import Cluster, wait_for
from ..full_disk import SmallDisk
from ..needs import CLUSTER, need
from . import databases

LIMIT = 120         # seconds that nothing here should take
POLL = 0.01
YEAR = 366 * 86400


def command(*arguments):
    return Command('neomigrate', *arguments)


def ended(process):
    """(status, output, errors)"""
    done = process.finish()
    return done.returncode, done.stdout, done.stderr


def neomigrate(*arguments):
    return ended(command(*arguments))


def into(cluster, source, *more):
    return '-s', source, '-d', cluster.masters, '-c', cluster.name, *more


def open_storage(cluster):
    return Storage(master_nodes=cluster.masters, name=cluster.name)


def past(storage):
    """Everything, by transaction."""
    found = [(t.tid, t.status, t.user, t.description, t.extension_bytes, t.extension,
              {r.oid: (r.tid, r.data, r.data_txn) for r in t}) for t in storage.iterator()]
    storage.close()
    return found


def past_of_file(path):
    return past(FileStorage(str(path), read_only=True))


@pytest.fixture(scope='module')
def files(tmp_path_factory):
    """Made once; nobody changes them."""
    need(CLUSTER)
    folder = tmp_path_factory.mktemp('sources')
    databases.many_objects(str(folder / 'many.fs'), 20_000, 50)
    databases.many_objects(str(folder / 'some.fs'), 3000, 50)
    databases.odd_history(str(folder / 'odd.fs'))
    databases.packed(str(folder / 'packed.fs'))
    return folder


@pytest.fixture
def cluster():
    with Cluster(admin=True) as cluster:
        yield cluster.wait_running()


@pytest.mark.release
@pytest.mark.parametrize('name', ['odd', 'packed'])
def test_everything(files, name):
    source = files / (name + '.fs')
    with Cluster(storages=2, replicas=1) as cluster:
        status, output, errors = neomigrate(*into(cluster, source, '--verify'))
        assert status == 0, errors
        expected = past_of_file(source)
        assert past(open_storage(cluster)) == expected
        assert 'has all %d transactions' % len(expected) in output
        assert 'copying  100.0%' in errors and 'verifying  100.0%' in errors
        assert 'checking' not in errors
        use(cluster, max(u64(oid) for *_, records in expected for oid in records))
        # It has been used since: it is not a part of the source any more.
        status, output, errors = neomigrate(*into(cluster, source))
        assert status == 1
        assert 'a different history' in errors


def use(cluster, last_oid):
    """An application opens it, reads all of it, and changes it."""
    storage = open_storage(cluster)
    assert u64(storage.new_oid()) > last_oid
    db = ZODB.DB(storage)
    with db.transaction() as connection:
        root = connection.root()
        for value in list(root.values()):
            dict(value)
        root['new'] = 'value'
    db.close()
    db = ZODB.DB(open_storage(cluster))
    with db.transaction() as connection:
        assert connection.root()['new'] == 'value'
    db.close()


@pytest.mark.release
def test_into_two_storages_without_replicas(files):
    with Cluster(storages=2) as cluster:
        status, output, errors = neomigrate(*into(cluster, files / 'some.fs', '--verify'))
        assert status == 0, errors
        status, output, errors = neomigrate(*into(cluster, files / 'some.fs'))
        assert status == 0, errors
        assert 'comparing  100.0%' in errors and 'Not compared' not in output
        status, output, errors = neomigrate(*into(cluster, files / 'some.fs', '--quick'))
        assert status == 0 and 'Not compared' not in output, errors     # not even 1000 are there


def wait_for_progress(cluster, process):
    """Until a part of it is there."""
    storage = open_storage(cluster)
    try:
        wait_for(lambda: u64(storage.lastTransaction()), 'something was copied', LIMIT, POLL)
        assert process.runs, ended(process)
    finally:
        storage.close()


@pytest.mark.release
def test_interrupted_and_resumed(files, cluster):
    source = files / 'many.fs'
    process = command(*into(cluster, source))
    wait_for_progress(cluster, process)
    process.signal(signal.SIGINT)
    status, output, errors = ended(process)
    assert status == 130
    assert 'interrupted' in errors and 'To resume' in errors
    expected = past_of_file(source)
    there = past(open_storage(cluster))
    assert 0 < len(there) < len(expected) and there == expected[:len(there)]
    assert '%#018x' % u64(there[-1][0]) in errors
    status, output, errors = neomigrate(*into(cluster, source, '--quick'))
    assert status == 0, errors
    assert past(open_storage(cluster)) == expected


@pytest.mark.release
@pytest.mark.parametrize('name', ['storage1', 'master'])
def test_cluster_killed_meanwhile(files, cluster, name):
    """It waits for the cluster, and goes on."""
    source = files / 'many.fs'
    process = command(*into(cluster, source))
    wait_for_progress(cluster, process)
    cluster.restart(*[daemon for daemon in cluster.daemons if daemon.name == name])
    status, output, errors = ended(process)
    assert status == 0, errors
    assert past(open_storage(cluster)) == past_of_file(source)


def test_what_is_read_back(files, cluster):
    status, output, errors = neomigrate(*into(cluster, files / 'packed.fs'))
    assert status == 0 and 'checking  100.0%' in errors and 'Not compared' not in output, errors


def test_an_object_that_is_twice_in_a_transaction(cluster, tmp_path):
    """What can't be kept is said, again when everything is compared."""
    source = str(tmp_path / 'twice.fs')
    databases.stored_twice(source)
    for more in (), ('--verify',):
        status, output, errors = neomigrate(*into(cluster, source, *more))
        assert status == 0, errors
        assert 'has several versions of 1 objects within one transaction' in errors
    kept = [records for *_, records in past(open_storage(cluster))]
    assert [[data for _, data, _ in records.values()] for records in kept] == [
        [b'zero'], [b'second'], [b'third'], [b'first']]


def test_another_history(files, cluster):
    assert neomigrate(*into(cluster, files / 'packed.fs'))[0] == 0
    before = past(open_storage(cluster))
    status, output, errors = neomigrate(*into(cluster, files / 'some.fs'))
    assert status == 1
    first = u64(past_of_file(files / 'some.fs')[0][0])
    assert 'has a different history: transaction %#018x' % first in errors
    assert '"If Zope was started too early"' in errors
    assert len(errors.splitlines()) == 1
    assert past(open_storage(cluster)) == before


def test_out_of_the_cluster(files, cluster, tmp_path):
    """And into a file, where the history is the same."""
    assert neomigrate(*into(cluster, files / 'odd.fs'))[0] == 0
    copy = tmp_path / 'copy.fs'
    status, output, errors = neomigrate('-s', cluster.masters, '-d', copy, '-c', cluster.name,
                                        '--verify')
    assert status == 0, errors
    expected = past_of_file(files / 'odd.fs')
    assert past_of_file(copy) == expected
    assert 'copying  100.0%%  %d of %d transactions' % (len(expected), len(expected)) in errors
    status, output, errors = neomigrate('-s', cluster.masters, '-d', copy, '-c', cluster.name)
    assert status == 0, errors


def test_a_long_description_does_not_end_a_backup(cluster, tmp_path):
    """An application has noted the path of a request."""
    manager = TransactionManager()
    db = ZODB.DB(open_storage(cluster))
    connection = db.open(manager)
    for i in range(3):
        connection.root()['a'] = i
        databases.commit(manager, note='/a/path' * 10_000 * (i == 1))
    tid = '%#018x' % u64(past(open_storage(cluster))[2][0])
    for more in (), ('--verify',):
        status, output, errors = neomigrate('-s', cluster.masters, '-d', tmp_path / 'copy.fs',
                                            '-c', cluster.name, *more)
        assert status == 0 and 'has all 4 transactions' in output, errors
        assert ('cannot keep all metadata of transaction %s: its description has'
                ' 70000 bytes, truncated to 65535\n' % tid) in errors
    db.close()


def blobs(storage):
    """`{(oid, tid): bytes}`."""
    found = {}
    for txn in storage.iterator():
        for record in txn:
            if is_blob_record(record.data):
                with storage.openCommittedBlobFile(record.oid, record.tid) as file:
                    found[record.oid, record.tid] = file.read()
    storage.close()
    return found


def test_a_full_disk(cluster, tmp_path):
    db = ZODB.DB(open_storage(cluster))
    with db.transaction() as connection:
        connection.root.text = 'x' * 100_000
    db.close()
    disk = SmallDisk(tmp_path / 'small', 8 << 10)
    try:
        copy = os.path.join(disk.folder, 'copy.fs')
        out = '-s', cluster.masters, '-c', cluster.name, '-d', copy
        status, _, errors = neomigrate(*out)
        assert status == 1
        assert errors.endswith('neomigrate: %s: No space left on device\n' % copy)
        disk.resize(1 << 20)
        assert neomigrate(*out)[0] == 0 and past_of_file(copy) == past(open_storage(cluster))
    finally:
        disk.close()


@pytest.mark.essential
def test_blobs(cluster, tmp_path):
    """Into the cluster, in two parts, and out of it."""
    source, files, copy, copies = (tmp_path / name for name in ('s.fs', 's', 'c.fs', 'c'))
    databases.with_blobs(str(source), str(files))
    expected = blobs(FileStorage(str(source), blob_dir=str(files)))
    assert len(expected) == 20 + 9 + 1
    status, output, errors = neomigrate(*into(cluster, source))
    assert status == 1 and 'the source has blobs: specify the blob directory' in errors
    for more in (), ('--verify',):
        status, output, errors = neomigrate(*into(cluster, source, '--blob-dir', files, *more))
        assert status == 0, errors
    assert blobs(open_storage(cluster)) == expected
    assert past(open_storage(cluster)) == past_of_file(source)
    out = '-s', cluster.masters, '-d', copy, '-c', cluster.name
    status, output, errors = neomigrate(*out)
    assert status == 1 and 'the source has blobs: specify the blob directory' in errors
    assert not copy.exists()
    status, output, errors = neomigrate(*out, '--blob-dir', copies)
    assert status == 0, errors
    assert blobs(FileStorage(str(copy), blob_dir=str(copies))) == expected
    assert past_of_file(copy) == past_of_file(source)


def test_lost_blobs(cluster, tmp_path):
    """Nothing is copied before it is known that all files are there."""
    source, files = tmp_path / 's.fs', tmp_path / 's'
    databases.with_blobs(str(source), str(files))
    max(files.rglob('*.blob')).unlink()
    copy = into(cluster, source, '--blob-dir', files)
    status, output, errors = neomigrate(*copy)
    assert status == 1 and 'has 1 blob without a file: 0x14 in transaction 0x' in errors
    assert errors.count('\n') == 1 and past(open_storage(cluster)) == []
    status, output, errors = neomigrate(*copy, '--lost-blobs')
    assert status == 0 and 'has 1 blob without a file (0x14 in ' in errors, errors
    assert past(open_storage(cluster)) == past_of_file(source)


def test_a_history_of_the_future(cluster, tmp_path):
    """Copied if that is wanted; then the cluster goes on from there, and so does its backup."""
    source, copy = tmp_path / 'source.fs', tmp_path / 'copy.fs'
    ahead = tid_at(time.time() + 2 * YEAR)
    for number in range(3):
        databases.with_ids(str(source), ahead + number, number)
    status, output, errors = neomigrate(*into(cluster, source))
    assert status == 1 and errors.count('\n') == 1
    assert 'more than a year ahead of the clock' in errors and 'use --future' in errors
    assert past(open_storage(cluster)) == []
    status, output, errors = neomigrate(*into(cluster, source, '--future'))
    assert status == 0 and 'New transactions will get even later timestamps' in errors, errors
    assert past(open_storage(cluster)) == past_of_file(source)
    storage = open_storage(cluster)
    databases.with_storage(storage, lambda txn: storage.store(p64(9), z64, b'new', '', txn))
    expected = past(storage)
    assert len(expected) == 4 and u64(expected[-1][0]) > ahead + 2

    status, output, errors = neomigrate('-s', cluster.masters, '-d', copy, '-c', cluster.name)
    assert status == 0, errors
    with Cluster() as restored:
        assert 'use --future' in neomigrate(*into(restored, copy))[2]
        status, output, errors = neomigrate(*into(restored, copy, '--future'))
        assert status == 0, errors
        assert past(open_storage(restored)) == expected


def backup(cluster, folder):
    """As the script of the manual; `(status, output, errors)`."""
    folder.mkdir(exist_ok=True)
    return neomigrate('--quick', '-s', cluster.masters, '-c', cluster.name, '-d',
                      folder / 'Data.fs', '--blob-dir', folder / 'blobs')


@pytest.mark.release
def test_backups_and_a_pack(cluster, tmp_path):
    """After it, one in a new folder is needed, and who makes them is told."""
    first, second = tmp_path / 'first', tmp_path / 'second'
    assert cluster.ctl('set', 'pack-metadata', 'false')[1] == 0     # else --quick sees no change
    db = ZODB.DB(open_storage(cluster))

    def change():
        for number in range(3):
            with db.transaction() as connection:
                connection.root()['number'] = number
                connection.root()['blob'] = Blob(b'%d' % number)
    for _ in range(2):
        change()
        status, output, errors = backup(cluster, first)
        assert status == 0, errors
    before = past_of_file(first / 'Data.fs')
    assert before == past(open_storage(cluster))
    said, status = cluster.ctl('pack')
    assert status == 0, said
    for _ in range(2):
        status, output, errors = backup(cluster, first)
        assert status == 1
        assert 'was packed after the copy was made' in errors
        assert 'Copy everything again, into a new file' in errors
        change()
    assert past_of_file(first / 'Data.fs') == before
    for _ in range(2):
        status, output, errors = backup(cluster, second)
        assert status == 0, errors
        assert past_of_file(second / 'Data.fs') == past(open_storage(cluster))
        change()
    db.close()


def test_ids_that_no_cluster_could_go_on_from(tmp_path):
    """They are refused before the cluster is looked for, which is not there."""
    source = tmp_path / 'future.fs'
    databases.with_ids(str(source), (1 << 63) - 5)
    status, output, errors = neomigrate('-s', source, '-d', 'b:2', '-c', 'test')
    assert (status, output) == (1, '')
    assert errors.startswith('neomigrate: %s has transaction 0x7ffffffffffffffb, of ' % source)
    assert errors.endswith('Nothing was copied\n') and errors.count('\n') == 1


@pytest.mark.parametrize('arguments, line', [
    (['-s', 'a.fs', '-d', '127.0.0.1:99999', '-c', 'test'],
     "neomigrate: the port of '127.0.0.1:99999' is above 65535"),
    (['-s', '127.0.0.1:99999', '-d', 'b:2', '-c', 'test'], 'is above 65535'),
    (['-s', 'a.fs', '-d', 'b:2', '-c', 'test'], 'a.fs: No such file or directory'),
    (['-s', './a:99999', '-d', 'b:2', '-c', 'test'], './a:99999: No such file or directory'),
    (['-s', os.path.dirname(__file__), '-d', 'b:2', '-c', 'test'], 'Is a directory'),
    (['-s', __file__, '-d', 'b:2', '-c', 'test'], 'is not a FileStorage'),
    (['-s', 'else://where', '-d', 'b:2', '-c', 'test'], 'else'),
    (['-s', 'zconfig:no/such/file', '-d', 'b:2', '-c', 'test'],
     "neomigrate: zconfig:no/such/file cannot be opened: "),
    (['-s', 'zconfig:' + __file__, '-d', 'b:2', '-c', 'test'], "cannot be opened: "),
    (['-s', 'a.fs', '-d', 'b:2'], 'required: -c/--cluster'),
])
def test_refused(arguments, line):
    status, output, errors = neomigrate(*arguments)
    assert status in (1, 2)
    assert line in errors
    assert len(errors.splitlines()) == 1
