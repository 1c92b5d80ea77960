"""A NEO cluster, whether it is named by its masters or by a URI, with or without wrappers."""
import time
from collections.abc import Callable

from ...backup.restoring.without_history import ClusterHistory
from ...client.Storage import Storage
from ...cluster.table.facts import Facts
from ...cluster.table.incomplete import incomplete_text, is_partial
from ...copying.blob_sizes import BlobSizes
from ...copying.cluster import NEOSide
from ...copying.migration import check_ids
from ...copying.readers import ClusterReader, Reader
from ...copying.sides import Highest
from ...copying.without_history import History
from ...history.errors import NO_BLOB_DIR, MigrationError
from ...history.facts import report_backup
from ...jobs.blob_upkeep.references import has_blobs
from ..console import Console
from ..plan import Plan
from ..targets.base import Target
from .base import Gap, Identity, Source


class ClusterSource(Source):
    """`close` closes `storage`."""

    def __init__(self, name: str, storage: Storage, close: Callable[[], None], plan: Plan,
                 console: Console) -> None:
        side = NEOSide(name, storage, console.unavailable, lost_blobs=plan.lost_blobs)
        super().__init__(side, plan, console)
        self._close = close

    def identity(self) -> Identity:
        core = self.side.retry(self.side.cluster.access.ready).core
        return Identity(core.cluster_id, core.history, self.facts())

    def facts(self) -> Facts:
        return self.side.facts()

    def gap(self) -> Gap | None:
        reason = self.side.incomplete()
        if not is_partial(reason):
            return None
        text = incomplete_text(reason)
        return Gap('%s. So is this export, which does not count as a backup' % text,
                   'in %s, %s' % (self.name, text))

    def unmarked_pack(self, last: int) -> int:
        return 0

    def left_behind(self) -> list[str]:
        return []

    def reader(self) -> Reader:
        return ClusterReader(self.side)

    def close(self) -> None:
        self._close()

    def survey(self, spool: str, target: Target) -> None:
        if not target.takes_blobs and has_blobs(self.side.cluster):
            raise MigrationError(NO_BLOB_DIR)
        if target.is_cluster:
            self._check_ids()
        if not self.side.may_have_blobs():
            self.side.blob_sizes = BlobSizes()
        super().survey(spool, target)

    def _check_ids(self) -> None:
        highest = Highest(self.name)
        highest.tid, highest.oid = self.side.last_tid(), self.facts().next_oid - 1
        if warning := check_ids(self.name, highest, time.time(), self._plan.future):
            self._console.notify(warning)

    def _history(self) -> History:
        if not isinstance(self.side.storage, Storage):      # only the wrapper can read the records
            return super()._history()
        name = self.name.removeprefix('cluster ')
        return ClusterHistory(self.side, name, self._spool, self._plan.blobs)

    def note_backup(self, last: int, age: float) -> None:
        if warning := report_backup(self.side.storage, last, age):
            self._console.notify(warning)
