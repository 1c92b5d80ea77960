"""Deletes an SQLite database with all its files, once it is known to be ours and unused."""
import os
import sqlite3
import sys
from contextlib import suppress
from typing import Any

import msgpack

from ..interface import EngineError
from ..sql import schema
from .large_files import LargeDirectory, Stamp
from .sqlite_database import check_not_replaced, explain, wait_for_readers
from .sqlite_files import REWRITE, left_behind
from .sqlite_large import CLAIMED, STATE
from .sqlite_opening import APPLICATION_ID, ids_of, is_busy, uri_of
from .sqlite_settings import parse


def peek(path: str, name: str) -> Any:
    """Return a stored value, without locking or changing the database."""
    connection = sqlite3.connect(uri_of(path, 'ro&immutable=1'), uri=True)
    try:
        packed = connection.execute(str(schema.STATEMENTS['value']), (name,)).fetchone()
        return packed and msgpack.unpackb(packed[0])
    except (sqlite3.DatabaseError, ValueError):
        return None                     # the log may have it
    finally:
        connection.close()


def reset(database: str, dry_run: bool = False) -> bool:
    """Whatever its state; a file that is not there or is empty is no error."""
    path, _ = parse(database)
    large = LargeDirectory(path)
    try:
        for aside in left_behind(path) if large.numbers() else ():
            raise EngineError('nothing was deleted, because %s needs the large values in %s. Delete'
                              ' that file first, or move both away' % (aside, large.path))
        has_file = os.path.exists(path) and os.path.getsize(path)
        if has_file and ids_of(path)[0] != APPLICATION_ID:
            raise EngineError('%s is not a NEO database, and was not deleted' % path)
        large.check_mounted(is_expected=not has_file or bool(peek(path, CLAIMED)))
        if large.is_volume() and large.is_taken() and not (has_file and _owns(path, large)):
            raise EngineError('nothing was deleted, because %s may belong to another database. If'
                              ' no storage needs its files, empty that directory' % large.path)
        exists = bool(has_file or large.is_taken() or os.path.exists(path + '-wal'))
        if dry_run:
            return exists
        if has_file:
            _delete(path)
        large.delete()
        for suffix in ('', '-wal', '-journal', '-shm', '-reserve', REWRITE):
            if os.path.exists(path + suffix):
                os.unlink(path + suffix)
        return exists
    except (sqlite3.Error, OSError) as error:
        raise explain(path, error) from error


def _owns(path: str, large: LargeDirectory) -> bool:
    """Return whether the stamp is this database's.  A log may have any later generation."""
    with suppress(EngineError, TypeError, ValueError):      # the state may be missing or corrupt
        identity, generation, *_ = peek(path, STATE)
        latest = sys.maxsize if os.path.exists(path + '-wal') else generation
        return large.matching_stamp(Stamp(identity, latest), 0) is not None
    return False


def _delete(path: str) -> None:
    before = os.stat(path)
    connection = sqlite3.connect(uri_of(path), uri=True, timeout=wait_for_readers(path),
                                 isolation_level=None)
    try:
        try:
            connection.execute('PRAGMA locking_mode = EXCLUSIVE')
            connection.execute('BEGIN EXCLUSIVE')
            connection.execute('COMMIT')
            check_not_replaced(path, before)
            # A log that outlives its database stands in the way of the next one.
            connection.execute('PRAGMA wal_checkpoint(TRUNCATE)')
        except sqlite3.DatabaseError as error:
            if is_busy(error):
                raise
            # Corrupted: a reason to delete it.  It was locked before that showed.
            check_not_replaced(path, before)
        os.unlink(path)
    finally:
        connection.close()
