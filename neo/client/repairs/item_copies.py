"""Copies an item of the past into the live database, so that it refers to the live objects.

A deleted page has a body, an author and a `__parent__`.  The root still leads to the author and to
the parent, so the copy refers to those.  Only the page leads to its body, so that is copied too.
That also holds if the page was merely renamed: the two versions must not share their body.
"""
import os
from collections.abc import Callable
from contextlib import suppress
from io import BytesIO
from shutil import copyfile
from tempfile import mkstemp
from typing import Any

from BTrees.QQBTree import QQTreeSet
from ZODB._compat import PersistentPickler, Unpickler, _protocol
from ZODB.blob import is_blob_record
from ZODB.Connection import Connection
from ZODB.ExportImport import Ghost, persistent_id
from ZODB.POSException import ConflictError, POSKeyError, StorageError
from ZODB.serialize import referencesf
from ZODB.utils import p64, u64, z64

from ..exception import BrokenData
from .lineage import Lineage
from .past import blob_file
from .transactions import RepairError

LOADED_AT_ONCE = 500            # records


class ItemCopy:
    """Call `survey`, and then `store`.  `live` is a connection that stays with its snapshot.
    `places` maps the oids of the item's past container, and of those above it, to the live ones."""

    def __init__(self, item: Any, live: Connection, places: dict[bytes, bytes]) -> None:
        self.missing: set[bytes] = set()        # in the past
        self.changed: set[bytes] = set()        # live objects that the copy refers to
        self._item: bytes = item._p_oid
        self._past: Connection = item._p_jar
        self._live = live
        self._lineage = Lineage(live, self._past)
        self._places = {z64: z64, **places}
        self._places.pop(self._item, None)
        self._copied: set[bytes] = set()
        # These belong to the item, even if other live objects refer to them.
        self._contents = {self._item}
        self._outside: Any = None       # what the live root reaches without passing the contents

    # -- what is copied ---------------------------------------------------------------------------
    def survey(self, is_zope: bool) -> None:
        """Raise RepairError if a blob has no file."""
        if is_zope and self._collect_if_self_contained():
            return
        known = 0
        # The parts of newly found contents have counted as outside, so begin again.
        while known < len(self._contents):
            known = len(self._contents)
            self._outside = None
            self._collect(self._needs_copy)

    def _collect_if_self_contained(self) -> bool:
        """Spare the walk through the whole database if the item refers to no other item of Zope.
        It then owns all that it refers to, as in Zope's copy and paste."""
        other_items = set()

        def is_own(oid: bytes, folder: Any) -> bool:
            if oid in self._places or self._is_item_of_another(oid, folder):
                other_items.add(oid)
                return False
            return True

        self._collect(is_own)
        return other_items <= self._copied

    def _is_item_of_another(self, oid: bytes, folder: Any) -> bool:
        """Return whether it is an item of Zope, and neither in the folder nor, like a portlet, a
        part of a copied object."""
        with suppress(POSKeyError, BrokenData, AttributeError):
            found = self._past.get(oid)
            if not hasattr(type(found), 'manage_workspace'):    # as all items of Zope have
                return False
            if not is_loadable(found):
                return True             # so the walk through the live database decides
            if str(found.getId()).startswith('++'):     # no folder accepts such a name
                return False
            return not (self._was_in(folder, oid) or self._has_copied_parent(found))
        return False

    def _collect(self, needs_copy: Callable[[bytes, Any], bool]) -> None:
        self._copied = {self._item}
        self.missing = set()
        self.changed = set()
        # Each with the nearest folder of Zope on the way to it.
        waiting: list[tuple[bytes, Any]] = [(self._item, None)]
        while waiting:
            oid, folder = waiting.pop()
            try:
                data, tid = self._past._storage.load(oid)
            except (POSKeyError, BrokenData):
                self.missing.add(oid)
                continue
            if is_blob_record(data):
                blob_file(self._past, oid, tid)
            found = self._past.get(oid)
            if hasattr(type(found), '_getOb'):
                folder = found
            for target in referencesf(data):
                if target not in self._copied and needs_copy(target, folder):
                    self._copied.add(target)
                    waiting.append((target, folder))

    def _needs_copy(self, oid: bytes, folder: Any) -> bool:
        if oid in self._places:
            return False
        if not self._is_outside(oid):
            return True
        # An index may still name a deleted folder's page, which leads back to the original.
        if self._has_copied_parent(self._live.get(oid)) or self._was_in(folder, oid):
            self._contents.add(oid)
            return True
        if self._has_changed(oid):
            self.changed.add(oid)
        return False

    def _has_changed(self, oid: bytes) -> bool:
        with suppress(POSKeyError, BrokenData):
            return bool(self._past._storage.load(oid)[1] != self._live._storage.load(oid)[1])
        return False

    def _is_outside(self, oid: bytes) -> bool:
        if self._outside is None:
            if not self._lineage.is_same(oid):
                return False            # such items need no walk through the whole database
            self._outside = _reachable(self._live, self._contents)
        return u64(oid) in self._outside and self._lineage.is_same(oid)

    def _has_copied_parent(self, found: Any) -> bool:
        if not is_loadable(found):
            return False
        with suppress(POSKeyError, BrokenData):
            parent = getattr(found, '__parent__', None)
            return getattr(parent, '_p_oid', None) in self._copied
        return False

    def _was_in(self, folder: Any, oid: bytes) -> bool:
        """An item of Zope cannot be in two folders, so one that was moved out is copied."""
        if folder is None:
            return False
        # For a name that it lacks, a BTreeFolder2 raises KeyError, and others AttributeError.
        with suppress(KeyError, BrokenData, AttributeError, TypeError):
            found = self._past.get(oid)
            return is_loadable(found) and folder._getOb(found.getId())._p_oid == oid
        return False

    # -- the copy ---------------------------------------------------------------------------------
    def store(self, connection: Connection) -> Any:
        """Add the copies to the connection's transaction, and return that of the item.

        As in ZODB's import, the records go into a savepoint, so they need not fit into memory.
        """
        connection._register()
        connection.transaction_manager.savepoint(optimistic=True)
        storage = connection._storage
        copies = {oid: connection.new_oid() for oid in sorted(self._copied)}
        for oid, copy in copies.items():
            if oid in self.missing:
                continue
            data, tid = self._past._storage.load(oid)
            record = self._rewritten(data, copies, connection)
            if is_blob_record(data):
                # A storage takes the file away, and the past must keep its own.
                descriptor, file = mkstemp(dir=storage.temporaryDirectory())
                os.close(descriptor)
                copyfile(blob_file(self._past, oid, tid), file)
                storage.storeBlob(copy, None, record, file, '', None)
            else:
                storage.store(copy, None, record, '', None)
        return connection.get(copies[self._item])

    def _rewritten(self, data: bytes, copies: dict[bytes, bytes], connection: Connection) -> bytes:
        unpickler = Unpickler(BytesIO(data))
        unpickler.persistent_load = lambda old: Ghost(self._reference(old, copies, connection))
        record = BytesIO()
        pickler = PersistentPickler(persistent_id, record, _protocol)
        pickler.dump(unpickler.load())          # the class
        pickler.dump(unpickler.load())          # the state
        return record.getvalue()

    def _reference(self, old: Any, copies: dict[bytes, bytes], connection: Connection) -> Any:
        """Translate a reference, in any of the forms that ZODB.serialize describes."""
        if not isinstance(old, list):
            oid = _as_oid(old[0] if isinstance(old, tuple) else old)
            if oid not in copies:
                return self._places.get(oid, oid)
            if isinstance(old, tuple):
                return copies[oid], old[1]
            return copies[oid]
        kind, arguments = old if len(old) == 2 else ('w', old)
        if kind != 'w' or len(arguments) > 1:
            if not self._lineage.is_related:
                raise RepairError('the item refers to a third database, and the past is not a copy'
                                  ' of this one. Nothing was recovered')
            return old
        oid = _as_oid(arguments[0])
        target = copies.get(oid) or self._places.get(oid)
        if target is None:
            # An oid that is never stored makes it a dead reference.
            target = oid if self._lineage.is_same(oid) else connection.new_oid()
        return ['w', (target,)]


def _as_oid(value: bytes | str) -> bytes:
    """An oid that Python 2 has written may be loaded as text."""
    return value.encode('ascii') if isinstance(value, str) else value


def is_loadable(found: Any) -> bool:
    """Return False if its record is lost, its class rejects its state, or it refers to a database
    that is not configured.  With an older ZODB, the last two can raise any error."""
    try:
        found._p_activate()
    except (POSKeyError, BrokenData):
        return False
    except (StorageError, ConflictError):       # the storage has failed, not the object
        raise
    except Exception:
        return False
    return True


def is_reachable(connection: Connection, oid: bytes) -> bool:
    """Return whether the root leads to that object."""
    return u64(oid) in _reachable(connection, set(), goal=u64(oid))


def _reachable(connection: Connection, avoided: set[bytes], goal: int | None = None) -> Any:
    """Return the oids to which the root leads without passing the avoided ones, as numbers.
    The search ends early once it has reached the `goal`."""
    reached = QQTreeSet([0])
    waiting = [0]
    while waiting:
        if goal is not None and goal in reached:
            break
        oids = list(map(p64, waiting[-LOADED_AT_ONCE:]))
        del waiting[-LOADED_AT_ONCE:]
        connection.prefetch(oids)
        for oid in oids:
            for target in _references(connection, oid):
                if target not in avoided and reached.add(u64(target)):
                    waiting.append(u64(target))
    return reached


def _references(connection: Connection, oid: bytes) -> list[bytes]:
    """Damage elsewhere must not prevent a recovery.  The application cannot pass it either."""
    try:
        data, _ = connection._storage.load(oid)
    except (POSKeyError, BrokenData):
        return []
    try:
        return list(referencesf(data))
    except Exception:                   # a damaged pickle can raise anything
        return []
