"""The private names of ZODB and RelStorage that a copy uses.  They are checked when a storage is
opened, because some are first needed hours later, for the verification or after a missing file."""
import os
from collections.abc import Iterable
from contextlib import closing, suppress
from functools import cache
from importlib.metadata import version
from inspect import getattr_static
from tempfile import TemporaryDirectory

from ZODB.Connection import TransactionMetaData
from ZODB.FileStorage import FileIterator, FileStorage
from ZODB.interfaces import IStorage
from ZODB.utils import z64

from ..history.errors import MigrationError

FILE_STORAGE = ('_file', '_files.flush', '_files.get', '_index', '_ltid', '_pos',
                '_read_data_header', '_read_txn_header', '_restore_index')
INDEX = ('_data',)
FILE_ITERATOR = '_file', '_file_size', '_pos'
TRANSACTION = '_file', '_pos', '_tend', '_tpos'
RECORD_ITERATOR = '_pos', '_tend'
RELSTORAGE = ('_adapter.connmanager.open_for_load', '_adapter.mover.load_revision',
              '_load_connection.cursor', '_load_connection.drop',
              '_load_connection.rollback_quietly')


def check_relstorage(storage: IStorage) -> None:
    """Raise MigrationError if this RelStorage lacks a name."""
    _check('RelStorage', storage, RELSTORAGE)


@cache
def check_filestorage() -> None:
    """Raise MigrationError if ZODB lacks a name.  Most exist only on instances, and the real file
    may take long to open, so this tries a small one."""
    # A full or read-only temporary directory must not prevent a copy that does not need it.
    with suppress(OSError), TemporaryDirectory(prefix='neomigrate-') as directory:
        path = os.path.join(directory, 'Data.fs')
        with closing(FileStorage(path)) as storage:
            metadata = TransactionMetaData()
            storage.tpc_begin(metadata)
            storage.store(z64, z64, b'.', '', metadata)
            storage.tpc_vote(metadata)
            storage.tpc_finish(metadata)
            _check('ZODB', storage, FILE_STORAGE)
            _check('ZODB', storage._index, INDEX)
        with closing(FileIterator(path)) as iterator:
            _check('ZODB', iterator, FILE_ITERATOR)
            transaction = next(iterator)
            _check('ZODB', transaction, TRANSACTION)
            _check('ZODB', iter(transaction), RECORD_ITERATOR)


def _check(package: str, instance: object, names: Iterable[str]) -> None:
    for name in names:
        *path, last = name.split('.')
        try:
            owner = instance
            for step in path:
                owner = getattr(owner, step)
            getattr_static(owner, last)     # a property may open a connection
        except AttributeError:
            raise MigrationError(
                '%s %s has no %s.%s, which NEO needs: install another release of either. Nothing'
                ' was copied' % (package, version(package), type(instance).__name__, name))
