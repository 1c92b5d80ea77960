"""Let several processes open an empty database at the same time (docs/design/client.md).

`ZODB.DB()` loads the root object, creates it if it is missing, and retries neither step.  So this
module takes over that load, in the MVCC adapter's instance of the first connection.
"""
from contextlib import suppress
from typing import Any

from persistent.mapping import PersistentMapping
from ZODB.Connection import TransactionMetaData
from ZODB.POSException import ConflictError, POSKeyError, ReadConflictError
from ZODB.serialize import ObjectWriter
from ZODB.utils import load_current, z64

from ..exception import FailedAfterVote

DESCRIPTION = 'initial database creation'       # as ZODB writes it


def guard_first_load(instance: Any) -> None:
    """Make the first load of a new connection succeed, if it is that of the root object."""
    def load(oid: bytes) -> Any:
        del instance.load
        if oid == z64:
            return _load_root(instance)
        return instance.load(oid)
    instance.load = load


def _load_root(instance: Any) -> Any:
    storage = instance._storage         # the outermost wrapper, which may compress or encrypt
    try:
        return instance.load(z64)
    except ReadConflictError:
        pass                            # another process has created it since the snapshot
    except POSKeyError:
        with suppress(ConflictError, FailedAfterVote):      # another process was faster
            _create_root(storage)
    # Loading the current revision waits for its invalidation, so the next snapshot contains it.
    load_current(storage, z64)
    # The connection has read nothing yet, so it may move to that snapshot.
    instance.poll_invalidations()
    return instance.load(z64)


def _create_root(storage: Any) -> None:
    data = ObjectWriter().serialize(PersistentMapping())
    transaction = TransactionMetaData(description=DESCRIPTION)
    storage.tpc_begin(transaction)
    try:
        storage.store(z64, z64, data, '', transaction)
        storage.tpc_vote(transaction)
        storage.tpc_finish(transaction)
    except BaseException:
        storage.tpc_abort(transaction)
        raise
