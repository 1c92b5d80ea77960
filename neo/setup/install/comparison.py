"""Compares the database that Zope has used with the cluster that replaces it."""
import os
import subprocess
from collections.abc import Callable
from typing import Any

from ZODB.utils import p64

from ...client.Storage import Storage
from ...cluster.formatting import printable
from ...cluster.ids import tid_text
from ...cluster.table.incomplete import incomplete_text, is_partial
from ...copying.filestorage import FileSide
from ...history.errors import MigrationError
from ...history.facts import ClusterFacts
from .zope import SECRET, ZopeConf

READER = 'neo.setup.install.last_transaction'


class NotCompared(Exception):
    """It is unknown whether the cluster has the data.  The message says why."""


def last_tid_of_file(path: str) -> int:
    """Return the last tid of a FileStorage.  Raise NotCompared, or MigrationError for damage."""
    try:
        if os.path.exists(path) and not os.path.isfile(path):
            raise NotCompared('it is not a regular file')
        tid: int = max(FileSide(path).tids(), default=0)
    except OSError as error:
        raise NotCompared('it cannot be read: %s' % error.strerror)
    return tid


def last_tid_of(zope: ZopeConf, python: str, account: dict[str, Any], timeout: float) -> int:
    """Return the last tid of Zope's database.  A server is asked by the interpreter `python`, which
    runs with the subprocess arguments `account`.  Raise NotCompared or MigrationError."""
    if path := zope.database_file():
        return last_tid_of_file(path)
    section = zope.server_section()
    if section is None:
        raise NotCompared("its location depends on Zope's environment or working directory")
    try:
        reader = subprocess.run(
            [python, '-m', READER], input=section, capture_output=True, encoding='utf-8',
            errors='surrogateescape', cwd='/', timeout=timeout, **account)
    except subprocess.TimeoutExpired:
        raise NotCompared('it did not answer within %g s' % timeout)
    except OSError as error:
        raise NotCompared('%s cannot be run: %s' % (python, error.strerror))
    answer = _last_line(reader.stdout)
    if reader.returncode or not answer.isdecimal():
        reason = SECRET.sub(r'\1\2...', _last_line(reader.stderr))
        raise NotCompared('%s reports: %s' % (python, printable(reason)))
    return int(answer)


def _last_line(text: str) -> str:
    return text.strip().rpartition('\n')[2]


def why_not_migrated(storage: Storage, database: str,
                     read_last_tid: Callable[[], int] | None = None) -> str | None:
    """Return what the cluster lacks of Zope's database, or None if it has its last transaction.
    Without `read_last_tid`, `database` is the path of a FileStorage.  Raise NotCompared."""
    facts = ClusterFacts(storage)
    _, incomplete = facts.last_and_incomplete()
    if is_partial(incomplete):
        return 'in the cluster, ' + incomplete_text(incomplete)
    try:
        if read_last_tid is None:
            last = last_tid_of_file(database)
        else:
            last = read_last_tid()
    except MigrationError as error:
        return str(error)
    if not last:
        raise NotCompared('it has no transactions')
    storage.sync()                      # a migration may have copied that transaction just now
    if list(storage.iterator(p64(last), p64(last))):
        return None
    if last <= facts.read().pruned:
        raise NotCompared('a pack has removed the metadata of the transactions up to its last one')
    return 'the cluster lacks the last transaction of %s, %s' % (database, tid_text(last))
