"""What else a connection's thread and transaction involve, which decides what a retry may reserve
(docs/design/retries.md).  This reads private attributes of ZODB and `transaction`."""
from typing import Any

from BTrees.Length import Length
from ZODB.Connection import Connection
from ZODB.utils import p64

from ..commit.missed_reservations import Obstacle, Reason

# These only queue work until the commit, and hold no lock that another transaction could wait for.
LOCK_FREE = frozenset({
    'Products.CMFCore.indexing.QueueTM',
    'zope.sendmail.delivery.MailDataManager',
    'repoze.sendmail.delivery.MailDataManager',
})


def transaction_of(manager: Any) -> Any:
    """Return the manager's current transaction or None, without beginning one."""
    return getattr(_unwrapped(manager), '_txn', None)


def _unwrapped(manager: Any) -> Any:
    """`transaction.manager` only delegates to the current thread's manager."""
    return getattr(manager, 'manager', manager)


def manager_of(connection: Any) -> Any:
    """Return the connection's transaction manager, or None if either is unknown or closed."""
    return _unwrapped(getattr(connection, 'transaction_manager', None))


def data_managers(manager: Any) -> list[Any]:
    """Return those that have joined the current transaction.  Connections join when they write."""
    return getattr(transaction_of(manager), '_resources', [])


def other_participant(connection: Any) -> Obstacle | None:
    """Return a participant in the connection's transaction that may hold or wait for locks."""
    for resource in data_managers(manager_of(connection)):
        if resource is connection:
            continue
        if isinstance(resource, Connection):
            return other_database(resource)
        name = '%s.%s' % (type(resource).__module__, type(resource).__qualname__)
        if name not in LOCK_FREE:
            return Obstacle(Reason.OTHER_DATA_MANAGER, name)
    return None


def other_database(connection: Any) -> Obstacle:
    return Obstacle(Reason.OTHER_DATABASE, connection.db().database_name)


def connections_to_other_databases(connection: Any) -> list[Any]:
    """Return the open ones that share this connection's transactions."""
    synchronizers = getattr(manager_of(connection), '_synchs', None)
    if synchronizers is None:
        return []
    found = [weak() for weak in synchronizers.as_weakref_list()]
    return [it for it in found if isinstance(it, Connection) and it.db() is not connection.db()]


def has_mounts(connection: Any) -> bool:
    return connection is not None and len(connection.db().databases) > 1


def resolves_conflicts(connection: Any, oid: int) -> bool:
    """Return whether the object's class is meant to merge all changes, as a counter does.  The
    nodes of a BTree have a resolver too, but refuse at every split."""
    if connection is None:
        return False
    cls = type(connection._cache.get(p64(oid)))
    if not hasattr(cls, '_p_resolveConflict'):
        return False
    if issubclass(cls, Length):
        return True
    return not any(base.__module__.startswith('BTrees.') for base in cls.__mro__)
