"""A cluster as a source, with or without wrappers.  Automatic packs wait for the copy, and data
that is known to be incomplete never counts as backed up."""
import time
from collections.abc import Callable, Iterator

from ...cli.console import Console
from ...cluster.formatting import count
from ...cluster.table.facts import Facts
from ...cluster.table.incomplete import incomplete_text, is_partial
from ...history.errors import NO_BLOB_DIR, MigrationError
from ...history.facts import report_backup
from ...history.records import Past, Revision
from ...jobs.blob_upkeep.references import has_blobs
from ...protocol.packets import CountWriters
from ...protocol.types import HoldKind, Pack
from ..blob_sizes import BlobSizes
from ..endpoints import Destination, Gap, Identity, Reader
from ..limits import Limits
from ..plan import Plan
from ..zodb.source import StorageSource
from ..zodb.uris import OpenStorage
from .client import ClusterClient
from .reader import ClusterReader


class ClusterSource(StorageSource):

    def __init__(self, opened: OpenStorage, plan: Plan, console: Console) -> None:
        super().__init__(opened, plan, console)
        self.client = ClusterClient(opened.storage, console.unavailable)
        self.blobs.may_lack_objects = plan.lost_blobs
        self._finished_pack: tuple[int, Pack] | None = None     # when the last pass began

    def identity(self) -> Identity:
        core = self.client.retry(self.client.internals.access.ready).core
        return Identity(core.cluster_id, core.history, self.facts())

    def facts(self) -> Facts:
        return self.client.facts()

    def gap(self) -> Gap | None:
        reason = self.client.incomplete()
        if not is_partial(reason):
            return None
        text = incomplete_text(reason)
        return Gap('%s. So is this export, which does not count as a backup' % text,
                   'in %s, %s' % (self.name, text))

    def reader(self) -> Reader:
        return ClusterReader(self.client)

    def writers(self) -> str:
        applications = self.client.ask(CountWriters()).applications
        if not applications:
            return ''
        return ('%s can still write to %s. Deploy all backends with NEO_READ_ONLY=on, and stop the'
                ' jobs' % (count(applications, 'application'), self.name))

    def branch_points(self) -> int:
        return len(self.client.internals.table().cuts)

    def note_backup(self, last: int, age: float) -> None:
        if warning := report_backup(self.storage, last, age):
            self._console.notify(warning)

    # -- its history ------------------------------------------------------------------------------
    def tids(self, start: int = 0) -> Iterator[int]:
        # Records are fetched only when a transaction is iterated over.
        return self.client.resume(super().tids, start, int)

    def transactions(self, start: int = 0) -> Iterator[Past]:
        self.client.hold(HoldKind.BACKUP, max(0, start - 1))
        self._finished_pack = self.client.finished_pack()
        return self.client.resume(super().transactions, start)

    def _is_valid_pointer(self, revision: Revision) -> bool:
        """A cluster's back-pointers are reliable, unless they name a deletion that was packed."""
        if revision.data is not None or not revision.data_tid:
            return True
        return bool(revision.data_tid > self.client.internals.table().packed)

    def _has_revision(self, oid: int, tid: int) -> bool:
        # A copy or a restore can keep revisions that its source's pack would have removed.
        if self._finished_pack == self.client.last_pack():
            return True
        return not self.client.retry(self.client.internals.reads.is_packed_away, oid, tid)

    # -- the survey -------------------------------------------------------------------------------
    def survey(self, spool: str, destination: Destination) -> None:
        if not destination.takes_blobs and has_blobs(self.client.internals):
            raise MigrationError(NO_BLOB_DIR)
        if destination.is_cluster:
            self._check_ids()
        if not self._may_have_blobs():
            self.blob_sizes = BlobSizes()
        super().survey(spool, destination)

    def _check_ids(self) -> None:
        limits = Limits(self.name, self.last_tid(), self.facts().next_oid - 1)
        if warning := limits.check_ids(time.time(), self.plan.future):
            self._console.notify(warning)

    def _may_have_blobs(self) -> bool:
        """That is cheap to find out, but their sizes are only in their records."""
        internals = self.client.internals
        has_chunks = self.client.retry(internals.history.has_chunks)
        return bool(has_chunks or internals.blobs.buckets.are_in_use())

    def _scan(self, update: Callable[[int, int], None]) -> None:
        """Only count the transactions: a cluster has accepted them already."""
        number = 0
        for number, _ in enumerate(self.tids(), 1):
            update(number, number)
        self.cursor.size = number
