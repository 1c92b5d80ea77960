"""The snapshots of ZODB's open connections, which automatic packs must keep.

ZODB tells a storage nothing about connections, so this module watches its MVCC adapter, like
timeline_change.py.  A connection calls `afterCompletion` of its adapter instance, if there is one,
when it is closed or its transaction ends, and gets a new `_start` when the next one begins.  The
adapter keeps an instance forever if its connection is dropped without being closed.
"""
import gc
import sys
from collections.abc import Callable, Hashable
from functools import partial
from types import FrameType
from typing import Any, NamedTuple
from weakref import ref

from transaction._transaction import Status
from ZODB.Connection import Connection
from ZODB.POSException import POSKeyError
from ZODB.utils import u64

from ...cluster.ids import tid_text
from ...cluster.table.partition_table import PartitionTable
from ...cluster.table.policies import removes_history
from ..core.holds import Hold
from ..exception import SnapshotExpired
from .root_object import guard_first_load
from .timeline_change import find_adapter


class Reading(NamedTuple):
    """An open connection, which passes `start` to `loadBefore`.  See Hold for the other fields."""
    start: bytes
    owner: Hashable
    has_failed: bool


class OpenConnections:
    """`table()` returns the client's partition table.  No method takes a lock."""

    def __init__(self, table: Callable[[], PartitionTable | None]) -> None:
        self._table = table
        self.adapter: Any = None
        self._historical: dict[int, ref[Any]] = {}      # the open ones, by id
        # Adds further hooks to an instance, and returns what to call at the end of a transaction.
        self.add_hooks: Callable[[Any], Callable[[], None]] | None = None

    def watch(self, db: Any) -> None:
        """Watch all present and future connections; `db` is what `registerDB` was given."""
        adapter = None if db is None else find_adapter(db)
        if adapter is None:
            return
        self.adapter = adapter
        adapter.new_instance = partial(self._new, adapter.new_instance, self._watch_current)
        adapter.before_instance = partial(self._new, adapter.before_instance,
                                          self._watch_historical)
        for instance in list(adapter._instances):
            self._watch_current(instance)
            if instance._start is None:         # `ZODB.DB()` is opening its first connection
                guard_first_load(instance)

    def _new(self, make: Callable[..., Any], watch: Callable[[Any], None], *args: Any,
             **options: Any) -> Any:
        instance = make(*args, **options)
        watch(instance)
        _note_connection(instance, sys._getframe(1))
        return instance

    def _watch_current(self, instance: Any) -> None:
        def ended() -> None:
            instance._neo_ended = instance._start
            if instance._neo_connection is None:        # it is older than `watch`
                _note_connection(instance, sys._getframe(1))
            if on_end is not None:
                on_end()
        if self.add_hooks is not None and '_neo_on_end' not in vars(instance):
            instance._neo_on_end = self.add_hooks(instance)
        on_end = vars(instance).get('_neo_on_end')
        instance._neo_connection = None
        instance.afterCompletion = ended
        self._guard_blobs(instance, lambda: instance._start)

    def _watch_historical(self, instance: Any) -> None:
        key, weak, before = id(instance), ref(instance), instance._before

        def began() -> list[bytes]:
            self._historical[key] = weak
            return []

        def ended() -> None:
            # The snapshot outlives its transactions.  Only the caller tells their end from `close`.
            if sys._getframe(1).f_code.co_name != 'afterCompletion':
                self._historical.pop(key, None)
                instance._neo_owner = object()      # ZODB's pool may open it again
        instance._neo_owner = object()
        began()
        instance.poll_invalidations, instance.afterCompletion = began, ended
        self._guard_blobs(instance, lambda: before)

    def _guard_blobs(self, instance: Any, start: Callable[[], bytes]) -> None:
        def guarded(method: Callable[..., Any], *args: Any, **options: Any) -> Any:
            try:
                return method(*args, **options)
            except POSKeyError:
                self.check(start())
                raise
        for name in 'loadBlob', 'openCommittedBlobFile':
            if hasattr(instance, name):
                setattr(instance, name, partial(guarded, getattr(instance, name)))

    def _readings(self) -> list[Reading]:
        readings = []
        for instance in list(getattr(self.adapter, '_instances', ())):
            start = instance._start
            if start is not vars(instance).get('_neo_ended') and not _is_orphan(instance):
                # Each transaction has a `start` object of its own, even if the value is the same.
                # The owner refers to that object, so that its id cannot be reused.
                owner = id(start), start
                readings.append(Reading(start, owner, _has_failed(instance)))
        for key, weak in list(self._historical.items()):
            if (instance := weak()) is None:
                self._historical.pop(key, None)
            else:
                readings.append(Reading(instance._before, instance._neo_owner, False))
        return readings

    def holds(self) -> list[Hold]:
        return [Hold(max(0, u64(reading.start) - 1), reading.owner, reading.has_failed)
                for reading in self._readings()]

    def check(self, start: bytes) -> None:
        """After a failed load: raise SnapshotExpired if `start` is a connection's snapshot, and an
        automatic pack may have removed what it looked for."""
        table = self._table()
        if table is None or not removes_history(table.policies):
            return
        if u64(start) > table.packed:
            return
        starts = [reading.start for reading in self._readings()]
        starts += [instance._start for instance in list(getattr(self.adapter, '_instances', ()))]
        if any(start is known for known in starts):
            raise SnapshotExpired(
                'the history was packed up to %s, after the snapshot that this connection reads:'
                ' abort the transaction and retry it' % tid_text(table.packed))


def free_garbage() -> None:
    if gc.isenabled():
        gc.collect()


def _note_connection(instance: Any, caller: FrameType) -> None:
    connection = caller.f_locals.get('self')
    if isinstance(connection, Connection):
        instance._neo_connection = ref(connection)


def connection_of(instance: Any) -> Any:
    """Return the connection of an adapter instance, or None if that is unknown or gone."""
    weak = vars(instance).get('_neo_connection')
    return weak and weak()


def _is_orphan(instance: Any) -> bool:
    weak = vars(instance).get('_neo_connection')
    return weak is not None and weak() is None


def _has_failed(instance: Any) -> bool:
    """Return whether the transaction can only be aborted, which takes a new snapshot.  `with
    db.transaction()` leaves its connection in that state after a ConflictError."""
    manager = getattr(connection_of(instance), 'transaction_manager', None)
    transaction = getattr(manager, '_txn', None)
    return transaction is not None and transaction.status == Status.COMMITFAILED
