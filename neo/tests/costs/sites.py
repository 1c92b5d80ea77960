"""Databases with the same objects and different pasts."""
from collections.abc import Sequence
from contextlib import closing
from typing import Any

from persistent.TimeStamp import TimeStamp
from ZODB.FileStorage import FileStorage
from ZODB.utils import p64, u64, z64

from ..daemons import Cluster, wait_for
from ..zodb.calls import begin, commit
from .meter import Meter

STATES = 'fresh', 'rewritten', 'undone', 'packed', 'imported'
HOT = z64               # the object with a long history


def data_of(oid: bytes) -> bytes:
    return oid * 10


class Site:
    """Has `size` objects in this state, followed by `revisions` commits of HOT."""

    def __init__(self, cluster: Cluster, state: str, size: int, revisions: int) -> None:
        self.cluster = cluster
        self.size = size
        self.oids = [p64(oid) for oid in range(2, size + 2)]
        self.meter = Meter()
        with closing(cluster.client()) as storage:
            if state == 'imported':
                with closing(FileStorage(str(cluster.directory / 'Data.fs'))) as source:
                    self._fill(source, 'undone', revisions)
                    storage.copyTransactionsFrom(source)
            else:
                self._fill(storage, state, revisions)
            self.last = storage.lastTransaction()
        self.before = p64(u64(self.last) + 1)

    def _fill(self, storage: Any, state: str, revisions: int) -> None:
        hot = commit(storage, (HOT, z64, b'hot'))
        commit(storage, (p64(1), z64, b'on the other storage'))
        tid = commit(storage, *[(oid, z64, data_of(oid)) for oid in self.oids])
        for _ in range(0 if state == 'fresh' else 3):
            changed = commit(storage, *[(oid, tid, b'changed') for oid in self.oids])
            if state == 'rewritten':
                tid = commit(storage, *[(oid, changed, data_of(oid)) for oid in self.oids])
            else:
                transaction = begin(storage)
                storage.undo(storage.undoLog(0, 1)[0]['id'], transaction)
                storage.tpc_vote(transaction)
                tid = storage.tpc_finish(transaction)
        if state == 'packed':           # the last undo loses its targets
            storage.pack((TimeStamp(changed).timeTime() + TimeStamp(tid).timeTime()) / 2,
                         None, gc=False)
        self.serial = tid
        for _ in range(revisions):
            hot = commit(storage, (HOT, hot, b'hot'))

    def client(self, cache_size: int = 0, read_ahead: bool = False) -> Any:
        """Return a new Storage that is connected to all storages, and has its ids."""
        storage = self.cluster.client(cache_size=cache_size, read_ahead=read_ahead,
                                      slow_after=0)
        self.meter.watch(storage)
        storage.new_oid()
        storage.tpc_abort(begin(storage))
        for oid in HOT, p64(1):
            storage.history(oid)
            storage.loadBefore(oid, self.before)
        return storage

    def wait_for_readers(self) -> None:
        def are_serving() -> bool:
            with closing(self.client()) as storage:
                costs = [self.meter(storage.loadBefore, p64(oid), self.before) for oid in (0, 1)]
            return not any(cost.sent['Load'] for cost in costs)
        wait_for(are_serving, 'the readers serve')

    def read(self, storage: Any, oids: Sequence[bytes]) -> None:
        for oid in oids:
            assert storage.loadBefore(oid, self.before)[:2] == (data_of(oid), self.serial)
