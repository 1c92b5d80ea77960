"""Brings back a deleted item, and replaces a missing object or a blob's lost file."""
import tempfile
from collections.abc import Iterator
from contextlib import contextmanager, nullcontext
from typing import Any

from ZODB.blob import Blob
from ZODB.Connection import Connection
from ZODB.POSException import POSKeyError
from ZODB.utils import p64

from .past import Past, missing_behind, open_past
from .transactions import RepairError, find, number_of, opened


def recover_item(container: Any, name: Any, past: Past) -> Any:
    """Copy `container[name]` with all its contents from the past, and return the copy.

    Zope's subscribers use the transaction of the thread, so this commits the container's own
    transaction, with whatever else it has changed.  Raise RepairError.
    """
    connection = container._p_jar
    is_zope = hasattr(container, '_importObjectFromFile')
    if name in container:
        raise RepairError('%r exists: rename or delete it first' % (name,))
    with open_past(connection, past) as earlier, tempfile.TemporaryFile() as file:
        try:
            if is_zope:
                # By its path, because the container may itself be a recovered copy.
                item = earlier.root()['Application']
                for step in container.getPhysicalPath()[1:]:
                    item = item[step]
            else:
                item = earlier.get(container._p_oid)
            item = item[name]
        except KeyError:
            raise RepairError('the past does not have %r there. If a pack has removed that time,'
                              ' see "Take the past from a backup" in docs/investigate.md'
                              % (name,)) from None
        if getattr(item, '_p_oid', None) is None:
            raise RepairError('%r is not a persistent object: assign it instead' % (name,))
        missing = missing_behind(earlier, item._p_oid)
        earlier.exportFile(item._p_oid, file)
        file.seek(0)
        try:
            # Plone indexes during the commit, which therefore needs the site too.
            with _as_manager(container) if is_zope else nullcontext():
                if is_zope:
                    container._importObjectFromFile(file, verify=False, set_owner=False)
                else:
                    container[name] = connection.importFile(file)
                connection.transaction_manager.get().note('recover %s' % (name,))
                connection.transaction_manager.commit()
        except BaseException:
            connection.transaction_manager.abort()
            raise
    with opened(connection.db()) as fresh:
        if name not in fresh.get(container._p_oid):
            raise RepairError('%r is absent after the commit' % (name,))
    if missing:
        raise RepairError('%r was recovered, but the past lacks %d of its objects, such as 0x%s:'
                          ' delete it and use an earlier past, or see "Find broken references" in'
                          ' docs/investigate.md' % (name, len(missing), missing[0].hex()))
    return container[name]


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
