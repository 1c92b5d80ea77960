"""Turns garbage collection off once the application opens NEO beside another lasting database
(docs/design/history.md, "Databases that refer to each other")."""
from contextlib import suppress
from typing import Any
from weakref import ref

from ZODB.blob import BlobStorage
from ZODB.DemoStorage import DemoStorage
from ZODB.MappingStorage import MappingStorage

from ...protocol.limits import MAX_NAME
from ..core.primary_requests import KeepGarbage
from ..exception import RequestRefused
from ..session.open_connections import connection_of
from ..session.threads import ThreadAccess

TEMPORARY_STORAGE = 'tempstorage.TemporaryStorage'      # Zope's, which NEO does not depend on


class Mounts:
    """ZODB does not tell a storage when a database joins its multi-database, so `check` looks."""

    def __init__(self, access: ThreadAccess, is_enabled: bool) -> None:
        self._access = access
        self._is_watching = is_enabled
        self._db: ref[Any] | None = None
        self._checked = 1               # the number of databases at the last check

    def forget_db(self) -> None:
        self._db = None
        self._checked = 1

    def check(self) -> None:
        """Report a lasting database, and wait until the cluster keeps garbage.  If that raises
        ClusterUnavailable, the next call tries again."""
        if not self._is_watching:
            return
        db = self._db() if self._db else self._find_db()
        if db is None or len(db.databases) == self._checked:
            return
        databases = dict(db.databases)  # another thread may be opening one
        for name, other in databases.items():
            # A closed database has no storage any more, and may have been a lasting one.
            if other is not db and not is_in_memory(getattr(other, 'storage', None)):
                self._report(str(name)[:MAX_NAME] or 'unnamed')
                self._is_watching = False
                return
        self._checked = len(databases)

    def _find_db(self) -> Any:
        for instance in list(getattr(self._access.connections.adapter, '_instances', ())):
            connection = connection_of(instance)
            if connection is not None:
                self._db = ref(connection.db())
                return connection.db()
        return None

    def _report(self, name: str) -> None:
        if self._access.ready().core.table.collects:
            with suppress(RequestRefused):      # the request logs that, and repeats itself
                self._access.run(lambda core: core.attempt(KeepGarbage(True, mounted=name)))
        else:
            # Only the status gains from this: a restore or a standby does not copy the reason.
            self._access.call(lambda core: core.attempt(KeepGarbage(False, mounted=name)))


def is_in_memory(storage: object) -> bool:
    """Return whether the storage is known to lose its data when the process exits."""
    if isinstance(storage, BlobStorage):
        return is_in_memory(vars(storage)['_BlobStorage__storage'])
    if isinstance(storage, DemoStorage):
        return is_in_memory(storage.base) and is_in_memory(storage.changes)
    return isinstance(storage, MappingStorage) or type(storage).__module__ == TEMPORARY_STORAGE
