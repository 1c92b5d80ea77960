"""Brings back a deleted item, and replaces a missing object or a blob's lost file."""
import logging
from collections.abc import Iterator
from contextlib import contextmanager, nullcontext, suppress
from typing import Any

from ZODB.blob import Blob
from ZODB.Connection import Connection
from ZODB.POSException import ConflictError, POSError, POSKeyError
from ZODB.utils import p64

from ..exception import SnapshotExpired, TimelineChanged
from .item_copies import ItemCopy, is_loadable, is_reachable
from .past import Past, open_past
from .transactions import ATTEMPTS, RepairError, find, number_of, opened

LOGGER = logging.getLogger('neo.client')


def recover_item(container: Any, name: Any, past: Past) -> Any:
    """Copy `container[name]` with all its contents from the past, and return the copy.  Its
    references to other objects that still live lead to those.

    Zope's subscribers use the transaction of the thread, so this commits the container's own
    transaction, with whatever else it has changed.  Without such changes or calls of
    `readCurrent`, it retries after a conflict.  Raise RepairError, or the last ConflictError.
    """
    connection = getattr(container, '_p_jar', None)
    if connection is None:
        raise RepairError('the parent must be a stored object, such as connection.root()')
    if past is None:
        raise RepairError('give the tid of the deletion as the past, or the path of a Data.fs')
    is_zope = hasattr(container, '_importObjectFromFile')
    _check_absent(container, name)
    with open_past(connection, past) as earlier, opened(connection.db()) as live:
        try:
            if is_zope:
                # By its path, because the container may itself be a recovered copy.
                old_container = _by_path_of(container, earlier)
            else:
                old_container = earlier.get(container._p_oid)
            item = old_container[name]
        except KeyError:
            raise RepairError('the past does not have %r there. Check the name, and that the tid is'
                              ' that of the deletion. If a pack has removed that time, see "Take'
                              ' the past from a backup" in docs/investigate.md'
                              % (name,)) from None
        if getattr(item, '_p_oid', None) is None:
            raise RepairError('%r is not a persistent object: assign it instead' % (name,))
        if item._p_jar is not earlier:
            raise RepairError('%r is an object of the database %r: assign it instead'
                              % (name, item._p_jar.db().database_name))
        copy = ItemCopy(item, live, _places(old_container, container))
        copy.survey(is_zope)
        if item._p_oid in copy.missing:
            raise RepairError('the past lacks the object of %r too. Nothing was recovered'
                              % (name,))
        _commit_copy(copy, container, name, is_zope)
        if not is_zope:
            _check_still_reachable(container, earlier)
    with opened(connection.db()) as fresh:
        if name not in fresh.get(container._p_oid):
            raise RepairError('%r is absent after the commit' % (name,))
    if changed := sorted(copy.changed):
        LOGGER.warning('%r refers to %d live objects that have changed since, such as 0x%s. They'
                       ' keep their current state: see "Recover a deleted folder" in'
                       ' docs/investigate.md', name, len(changed), changed[0].hex())
    if missing := sorted(copy.missing):
        raise RepairError('%r was recovered, but the past lacks %d of its objects, such as 0x%s:'
                          ' delete it and use an earlier past, or see "Find broken references" in'
                          ' docs/investigate.md' % (name, len(missing), missing[0].hex()))
    return container[name]


def _commit_copy(copy: ItemCopy, container: Any, name: Any, is_zope: bool) -> None:
    """The site keeps running, so the commit can conflict with that of an editor."""
    connection = container._p_jar
    manager = connection.transaction_manager
    # A retry would lack what the caller has put into the transaction.
    attempts = ATTEMPTS if _is_blank(connection) else 1
    has_changes = not connection._needs_to_join
    if not (has_changes or connection._readCurrent):
        # The survey may have taken minutes, and all commits since then could conflict.
        connection.newTransaction(None)
    for attempt in range(1, attempts + 1):
        try:
            if is_zope:
                _check_in_place(container)
            _check_absent(container, name)
            _insert_and_commit(copy, container, name, is_zope)
            return
        except BaseException as error:
            manager.abort()
            if attempt == attempts or not _is_ordinary_conflict(error):
                raise
        manager.begin()                 # only this lets a retry reserve its objects


def _is_blank(connection: Connection) -> bool:
    """Return whether an abort of its transaction would lose nothing."""
    if any(other._readCurrent for other in connection.connections.values()):
        return False
    transaction = connection.transaction_manager.get()
    hooks = [*transaction.getBeforeCommitHooks(), *transaction.getAfterCommitHooks()]
    metadata = transaction.user, transaction.description, transaction.extension
    return not (transaction._resources or hooks or any(metadata))


def _is_ordinary_conflict(error: BaseException) -> bool:
    """After a restore or a pack, the survey no longer holds."""
    is_outdated = isinstance(error, TimelineChanged | SnapshotExpired)
    return isinstance(error, ConflictError) and not is_outdated


def _check_in_place(container: Any) -> None:
    """Plone would index the item under a path that no longer exists."""
    with suppress(KeyError):
        if _by_path_of(container, container._p_jar)._p_oid == container._p_oid:
            return
    raise RepairError('the parent has been moved or deleted meanwhile. Nothing was recovered')


def _check_still_reachable(container: Any, earlier: Connection) -> None:
    """Search after the commit, because a long search before it would cause conflicts.
    If the root did not lead to the parent in the past either, another database refers to it."""
    with opened(container._p_jar.db()) as fresh:
        if is_reachable(fresh, container._p_oid) or not is_reachable(earlier, container._p_oid):
            return
    if len(container._p_jar.db().databases) == 1:
        raise RepairError('the parent has been replaced or deleted, so the site does not have'
                          ' the copy')
    LOGGER.warning('the root no longer leads to the parent, so the site has the copy only if'
                   ' another database refers to that parent')


def _by_path_of(container: Any, connection: Connection) -> Any:
    """Return what that connection has in the place of a folder of Zope.  Raise KeyError."""
    found = connection.root()['Application']
    for step in container.getPhysicalPath()[1:]:
        found = found[step]
    return found


def _insert_and_commit(copy: ItemCopy, container: Any, name: Any, is_zope: bool) -> None:
    connection = container._p_jar
    # Plone indexes during the commit, which therefore needs the site too.
    with _as_manager(container) if is_zope else nullcontext():
        if is_zope:
            container._setObject(name, copy.store(connection), set_owner=False)
            container._getOb(name).manage_changeOwnershipType(explicit=0)
        else:
            container[name] = copy.store(connection)
        connection.transaction_manager.get().note('recover %s' % (name,))
        connection.transaction_manager.commit()


def _check_absent(container: Any, name: Any) -> None:
    if name in container:
        raise RepairError('%r exists: rename or delete it first' % (name,))


def _places(old: Any, new: Any) -> dict[bytes, bytes]:
    """Map the oid of a past container to that of the live one, and so for those above them."""
    past = old._p_jar
    live = new._p_jar
    places = {old._p_oid: new._p_oid}
    with suppress(POSError):            # the item may not need the one that cannot be loaded
        while True:
            old = getattr(old, '__parent__', None)
            new = getattr(new, '__parent__', None)
            if getattr(old, '_p_jar', None) is not past or getattr(new, '_p_jar', None) is not live:
                break
            if not (is_loadable(old) and is_loadable(new)):
                break
            # If the container was moved since, the ones above it are not the same.
            if old._p_oid in places or _label(old) != _label(new):
                break
            places[old._p_oid] = new._p_oid
    return places


def _label(container: Any) -> tuple[Any, Any]:
    return container.__class__, getattr(container, '__name__', None) or container._p_oid


@contextmanager
def _as_manager(container: Any) -> Iterator[None]:
    """Work with full permissions, and within the nearest site."""
    from AccessControl.SecurityManagement import (getSecurityManager, newSecurityManager,
                                                  setSecurityManager)
    from AccessControl.users import system
    from Acquisition import aq_chain
    from zope.component.hooks import site
    from zope.component.interfaces import ISite
    nearest = next(filter(ISite.providedBy, aq_chain(container)), None)
    previous = getSecurityManager()
    newSecurityManager(None, system)
    try:
        with site(nearest):
            yield
    finally:
        setSecurityManager(previous)


def replace_object(connection: Connection, oid: int | bytes, replacement: Any) -> None:
    """Store a new persistent object under the oid of a missing one.

    Raise RepairError if that is not missing, and ConflictError if it still has a revision.
    """
    number = number_of(oid)
    if getattr(replacement, '_p_oid', True) is not None:
        raise RepairError('the replacement must be a new persistent object')
    with opened(connection.db()) as fresh:
        if (found := find(fresh, number)) is not None:
            raise RepairError('object %#x is not missing: it is a %s'
                              % (number, type(found).__name__))
        replacement._p_oid = p64(number)
        replacement._p_jar = fresh
        fresh.register(replacement)
        fresh._added[p64(number)] = replacement
        fresh.transaction_manager.get().note('replace missing object %#x' % number)
        fresh.transaction_manager.commit()
    with opened(connection.db()) as fresh:
        if type(find(fresh, number)) is not type(replacement):
            raise RepairError('object %#x is not the replacement after the commit' % number)


def replace_file(connection: Connection, oid: int | bytes, content: bytes) -> None:
    """Give new content to a blob that has lost its file.  Raise RepairError if it has a file."""
    number = number_of(oid)
    with opened(connection.db()) as fresh:
        storage = fresh._storage
        try:
            record, serial = storage.load(p64(number))
        except POSKeyError:
            raise RepairError('object %#x is missing, not only its file' % number) from None
        if fresh._reader.getClassName(record) != 'ZODB.blob.Blob':
            raise RepairError('object %#x is not a blob' % number)
        try:
            storage.loadBlob(p64(number), serial)
        except POSKeyError:
            pass
        else:
            raise RepairError('blob %#x has not lost its file' % number)
        # The blob itself cannot be loaded without its file.
        replacement = Blob(content)
        replacement._p_oid = p64(number)
        replacement._p_serial = serial
        replacement._p_jar = fresh
        replacement._p_changed = True
        fresh.transaction_manager.get().note('replace the lost file of blob %#x' % number)
        fresh.transaction_manager.commit()
    with opened(connection.db()) as fresh, fresh.get(p64(number)).open() as file:
        if file.read() != content:
            raise RepairError('blob %#x has other content after the commit' % number)
