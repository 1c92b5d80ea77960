"""Saving the last transactions of a standby, as a FileStorage with blobs, before a truncation."""
import os
import shutil
from collections.abc import Iterator
from contextlib import closing
from functools import partial
from itertools import zip_longest
from typing import Any

from ZODB.POSException import POSError, POSKeyError
from ZODB.utils import p64, u64

from ..client.blobs.imports import ForeignBlob
from ..client.exception import BrokenData, MissingObject, NEOStorageError
from ..client.Storage import Storage
from ..client.tool_storages import ToolStorage
from ..cluster.table.sites import RESCUER
from ..disk import fsync_path, makedirs_as_owner, open_as_owner
from ..history.errors import MigrationError
from ..history.file_limits import LONGEST
from ..history.index_files import open_filestorage
from ..history.records import Past, past_of
from ..history.writers import FileWriter
from .rescued import MISSING_BLOBS


class Rescuer(ToolStorage):
    """Also reads the transactions that a standby hides from applications."""

    client_name = RESCUER


def rescue(storage: Storage, after: int, last: int, directory: str) -> str:
    """Save the transactions with after < tid <= last in a new subdirectory, and return its path."""
    name = 'removed-%016x-%016x' % (after, last)
    try:
        made = os.path.join(directory, '%s-%s.part' % (name, os.urandom(4).hex()))
        os.stat(directory)              # it is not created: its disk may not be mounted
        makedirs_as_owner(made, 0o700)
        try:
            _write(storage, after, last, made)
            verify(storage, after, last, made)
            path = made.removesuffix('.part')
            os.rename(made, path)
            fsync_path(directory)
        finally:
            shutil.rmtree(made, ignore_errors=True)
    except (OSError, POSError, MigrationError) as error:
        raise NEOStorageError('transactions that only this cluster has cannot be saved in %s'
                              ' (`rescue-dir`): %s' % (directory, error)) from error
    return path


def _write(storage: Storage, after: int, last: int, directory: str) -> None:
    with closing(FileWriter(os.path.join(directory, 'Data.fs'),
                            os.path.join(directory, 'blobs'))) as file:
        for transaction in storage.iterator(p64(after + 1), p64(last)):
            past = past_of(transaction)
            _save_long_metadata(past, directory)
            file.restore(file.fit(past), (
                (u64(record.oid), record.data, None, _blob_of(storage, record, directory))
                for record in transaction))
        if u64(file.storage.lastTransaction()) != last:
            raise NEOStorageError('the history has changed while it was being saved')
    for parent, _, names in os.walk(directory):
        for name in *names, '':
            fsync_path(os.path.join(parent, name))


def verify(storage: Storage, after: int, last: int, directory: str) -> None:
    """Raise NEOStorageError unless `directory` has the records and blobs of these transactions."""
    with closing(open_filestorage(os.path.join(directory, 'Data.fs'), read_only=True,
                                  blob_dir=os.path.join(directory, 'blobs'))) as file:
        pairs = zip_longest(_contents(storage, after, last), _contents(file, after, last))
        if any(original != saved for original, saved in pairs):
            raise NEOStorageError('the saved copy differs from the cluster')


def _contents(storage: Any, after: int, last: int) -> Iterator[Any]:
    for transaction in storage.iterator(p64(after + 1), p64(last)):
        yield transaction.tid
        for record in transaction:
            if record.data:
                yield record.oid, record.data, _blob_of(storage, record)


def _save_long_metadata(past: Past, directory: str) -> None:
    """Save each value that is too long for a FileStorage in a file of its own."""
    for name in 'user', 'description', 'extension':
        if len(value := getattr(past, name)) > LONGEST:
            path = os.path.join(directory, '%016x.%s' % (past.tid, name))
            with open(path, 'xb', opener=open_as_owner) as file:
                file.write(value)


def _blob_of(storage: Storage, record: Any, directory: str = '') -> ForeignBlob | None:
    """Ask the storage whether the record is a blob: an admin node loads no pickle.  A blob that is
    gone is listed in `directory`."""
    if not record.data:
        return None
    try:
        return ForeignBlob(partial(storage.openCommittedBlobFile, record.oid, record.tid))
    except POSKeyError:
        return None
    except (MissingObject, BrokenData) as error:
        # Waiting brings back neither a bucket's object, nor chunks that an upstream pack removed.
        whole = storage.internals.table().whole
        is_hidden = whole is not None and u64(record.tid) > whole
        if not (is_hidden or isinstance(error, MissingObject)):
            raise
        if directory:
            with open(os.path.join(directory, MISSING_BLOBS), 'a', opener=open_as_owner) as file:
                print('%#x %#018x %s' % (u64(record.oid), u64(record.tid), error), file=file)
        return None
