"""Saving the end of a history before it is removed, as a FileStorage with its blobs."""
import os
import shutil
import tempfile
from contextlib import closing
from typing import Any

from ZODB.Connection import TransactionMetaData
from ZODB.FileStorage import FileStorage
from ZODB.POSException import POSError, POSKeyError
from ZODB.utils import p64, u64

from ..disk import fsync_path
from ..client.exception import NEOStorageError
from ..client.filestorage_limits import LONGEST, cut


def rescue(storage: Any, after: int, last: int, folder: str) -> str:
    """The transactions above `after` up to `last`; gives the new folder that has them."""
    name = 'removed-%016x-%016x' % (after, last)
    try:
        made = tempfile.mkdtemp(prefix=name + '-', suffix='.part', dir=folder)
        try:
            _write(storage, after, last, made)
            path = made.removesuffix('.part')
            os.rename(made, path)
            fsync_path(folder)
        finally:
            shutil.rmtree(made, ignore_errors=True)
    except (OSError, POSError) as error:
        raise NEOStorageError('transactions that only this cluster has can not be saved in %s'
                              ' (`rescue-dir`): %s' % (folder, error)) from error
    return path


def _write(storage: Any, after: int, last: int, folder: str) -> None:
    with closing(FileStorage(os.path.join(folder, 'Data.fs'),
                             blob_dir=os.path.join(folder, 'blobs'))) as file:
        for transaction in storage.iterator(p64(after + 1), p64(last)):
            metadata = _fitted(transaction, folder)
            file.tpc_begin(metadata, transaction.tid, transaction.status)
            for record in transaction:
                _restore(storage, record, file, metadata)
            file.tpc_vote(metadata)
            file.tpc_finish(metadata)
        if file.lastTransaction() != p64(last):
            raise NEOStorageError('the history has changed meanwhile')
    for parent, _, names in os.walk(folder):
        for name in *names, '':
            fsync_path(os.path.join(parent, name))


def _fitted(transaction: Any, folder: str) -> Any:
    """Return metadata that a FileStorage accepts.  Each longer value is saved in a file of its own.
    """
    values = {'user': transaction.user, 'description': transaction.description,
              'extension': transaction.extension_bytes}
    for name, value in values.items():
        if len(value) > LONGEST:
            path = os.path.join(folder, '%016x.%s' % (u64(transaction.tid), name))
            with open(path, 'xb') as file:
                file.write(value)
            values[name] = b'' if name == 'extension' else cut(value)
    return TransactionMetaData(**values)


def _restore(storage: Any, record: Any, file: Any, transaction: Any) -> None:
    """Whether it is a blob is asked of the cluster: no pickle is loaded here."""
    try:
        blob = record.data and storage.openCommittedBlobFile(record.oid, record.tid)
    except POSKeyError:
        blob = None
    if not blob:
        file.restore(record.oid, record.tid, record.data, '', None, transaction)
        return
    with blob, tempfile.NamedTemporaryFile(dir=file.temporaryDirectory(), delete=False) as copy:
        shutil.copyfileobj(blob, copy)
    file.restoreBlob(record.oid, record.tid, record.data, copy.name, None, transaction)
