"""A NEO cluster as one side of a migration."""
from collections import deque
from itertools import chain

from transaction.interfaces import TransientError
from ZODB.utils import p64

from ..client.exception import NEOStorageError
from ..client.facts import ClusterFacts
from .sides import NO_BLOB_DIR, MigrationError, StorageSide, reason


def report_backup(storage, tid, age):
    """Tell a cluster.  A warning if that can't be done, else None: the backup is good all the
    same."""
    try:
        storage.report_backup(p64(tid), age)
    except NEOStorageError as error:
        return 'this backup could not be reported to the cluster: %s' % reason(error)


class NEOSide(StorageSide):
    """`unavailable(error)` is called when the cluster, or a part of it, has been lost: it raises
    to give up, else the same is tried again."""

    may_not_have_blobs = False

    def __init__(self, name, storage, unavailable, future=False):
        super().__init__(name, storage)
        if future:                      # transactions may be far ahead of the clock
            storage._imports.future = True
        self._unavailable = unavailable
        self._adopted = 0               # the last transaction when it last adopted a pack

    def survey(self, update):
        """There are no ids that a cluster did not take, but maybe blobs for which the destination
        has no place."""
        if self.may_not_have_blobs and self.storage._history.has_chunks():
            raise MigrationError(NO_BLOB_DIR)
        self.size = 0
        for _ in self.tids():
            self.size += 1
            update(self.size, self.size)

    def facts(self):
        return self._insist(ClusterFacts.read)

    def branch_points(self):
        return len(self.storage._history.table().cuts)

    def adopt_settings(self, facts):
        return self._insist(ClusterFacts.adopt_settings, facts)

    def adopt_pack(self, facts):
        last = self.last_tid()
        dropped = self._insist(ClusterFacts.adopt_pack, facts, self._adopted)
        if not dropped:
            self._adopted = last
        return dropped

    def _insist(self, method, *arguments):
        while True:
            try:
                return method(ClusterFacts(self.storage), *arguments)
            except TransientError as error:
                self._unavailable(error)

    def tids(self, start=0):
        # Records are asked for only where somebody iterates over a transaction.
        return self._steady(super().tids, int, start)

    def transactions(self, start=0):
        return self._steady(super().transactions, lambda past: past.tid, start)

    def _steady(self, read, tid_of, start=0):
        """What `read(start)` gives, from one transaction to the next whatever is lost meanwhile."""
        while True:
            try:
                for found in read(start):
                    yield found
                    start = tid_of(found) + 1
                return
            except TransientError as error:
                self._unavailable(error)

    def _known(self, oid, data, data_tid):
        if data is None and data_tid and data_tid <= self.storage._history.table().packed:
            return oid, None, None      # the pack has removed the deletion that it points to
        return oid, data, data_tid      # what it says of data is no hint

    def write(self, batches):
        """`batches` must raise no TransientError: that would be taken for one of the cluster."""
        under_way = deque()

        def taken():
            for batch in batches:
                under_way.append(batch)
                yield batch

        coming, again = taken(), []
        while True:
            try:
                for _ in self.storage.import_transactions(
                        batch.transactions for batch in chain(again, coming)):
                    yield under_way.popleft()
                return
            except TransientError as error:
                self._unavailable(error)
                # Whatever follows one that has failed has failed as well.
                again = list(under_way)
