"""Blobs whose records only the application's storage wrapper can read."""
import os
from contextlib import closing
from itertools import count

import pytest
import ZODB
from zc.zlibstorage import ZlibStorage
from ZODB.blob import Blob
from ZODB.FileStorage import FileStorage

from ...copying.errors import SourcePacked
from ..commands import run_command
from ..daemons import Cluster
from ..transfers import carry_out
from .endpoints import file_source, file_target, state_copy


class Encrypting(ZlibStorage):

    def __init__(self, base, prefix=b'.e'):
        super().__init__(base)
        self._transform = lambda data: data and prefix + data[::-1]
        self._untransform = lambda data: data and data[len(prefix):][::-1]


@pytest.fixture
def cluster():
    with Cluster() as cluster:
        yield cluster


@pytest.fixture(autouse=True)
def in_tmp_path(tmp_path, monkeypatch):
    monkeypatch.chdir(tmp_path)


def file_storage(name):
    return FileStorage(name + '.fs', blob_dir=name)


def fill(storage):
    with closing(ZODB.DB(storage)) as db:
        with db.transaction() as connection:
            connection.root.file = Blob(b'first')
        with db.transaction() as connection, connection.root.file.open('w') as file:
            file.write(b'second')
        with db.transaction() as connection:
            db.undo(db.undoLog()[0]['id'], connection.transaction_manager.get())


def test_a_record_whose_file_a_pack_has_removed_is_not_copied_without_it():
    fill(Encrypting(file_storage('old')))
    transactions = file_source('old.fs', 'old').transactions()
    next(transactions)
    with closing(ZODB.DB(Encrypting(file_storage('old')))) as db:
        db.pack()
    with pytest.raises(SourcePacked):
        next(transactions)


def test_a_pack_removes_a_file_from_the_state_that_is_being_copied():
    fill(Encrypting(file_storage('old')))
    calls = count()

    def replace_and_pack():
        if next(calls) == 4:            # the second pass has begun
            with closing(ZODB.DB(Encrypting(file_storage('old')))) as db:
                with db.transaction() as connection, connection.root.file.open('w') as file:
                    file.write(b'third')
                db.pack()
    source = file_source('old.fs', 'old', history=False)
    with closing(source), closing(file_target('new.fs', 'new')) as target:
        carry_out(state_copy(source, target, '.', replace_and_pack))
    assert content(Encrypting(file_storage('new'))) == b'third'


def content(storage):
    with closing(ZODB.DB(storage)) as db, db.transaction() as connection:
        with connection.root.file.open() as file:
            return file.read()


def migrate(cluster, source, destination, *options):
    return run_command('neomigrate', '--verify', '-c', cluster.name, '-s', source,
                       '-d', destination, *options)


@pytest.mark.parametrize('prefix, options, expected', [
    (b'.e', [], b'first'), (b'\x80', ['--no-history'], b'first'),
    (b'.e', ['--no-history', '--no-blobs'], b'')])
def test_blobs_are_imported_exported_and_restored(cluster, prefix, options, expected):
    fill(Encrypting(file_storage('old'), prefix))
    for done in (
            migrate(cluster, 'old.fs', cluster.masters, '-b', 'old', *options),
            migrate(cluster, cluster.masters, 'new.fs', '-b', 'new', *options),
            run_command('neobackup', 'backup', '-m', cluster.masters, '-c', cluster.name),
            run_command('neobackup', '--restore', 'backup', '--to-filestorage', 'restored.fs',
                        '-b', 'restored')):
        assert done.returncode == 0, done.stderr
    for storage in cluster.client(), file_storage('new'), file_storage('restored'):
        assert content(Encrypting(storage, prefix)) == expected


def test_an_import_needs_the_blob_directory(cluster):
    fill(Encrypting(file_storage('old')))
    os.mkdir('empty')
    for options in [], ['-b', 'empty'], ['--no-history']:
        done = migrate(cluster, 'old.fs', cluster.masters, *options)
        assert done.returncode == 1 and 'may be blobs' in done.stderr
        assert not list(cluster.client().iterator())
    assert migrate(cluster, 'old.fs', cluster.masters, '--lost-blobs').returncode == 0
    done = migrate(cluster, 'old.fs', cluster.masters, '-b', 'old')
    assert done.returncode == 1 and 'has no data instead of 5 bytes' in done.stderr


def test_compressed_records_need_no_blob_directory(cluster):
    with closing(ZODB.DB(ZlibStorage(FileStorage('old.fs')))) as db, db.transaction() as connection:
        connection.root.text = 'x' * 1000
    assert migrate(cluster, 'old.fs', cluster.masters).returncode == 0


def test_copy_transactions_from(cluster):
    fill(Encrypting(file_storage('old')))
    with closing(file_storage('old')) as source:
        cluster.client().copyTransactionsFrom(source)
    assert content(Encrypting(cluster.client())) == b'first'
