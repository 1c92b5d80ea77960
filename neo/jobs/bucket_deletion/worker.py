"""The worker's connection to the cluster and the bucket, for a round of deletion (round.py)."""
import sqlite3
import time
from collections import deque
from collections.abc import Callable, Iterable
from contextlib import closing
from typing import Any

from ZODB.POSException import POSError

from ...bucket.names import Reference
from ...bucket.prefix import BucketClient
from ...bucket.tasks import in_order
from ...client.exception import BucketRefused, RequestRefused
from ...client.internals import Internals
from ...cluster.table.blob_settings import bucket_of
from ...protocol.packets import CommitRound, Sweep
from ...protocol.types import NOT_SWEPT, Swept, as_reason
from ..blob_upkeep import references
from .round import Round

AT_ONCE = 16                    # markers being written
REPORT_EVERY = 1.0              # seconds


class Sweeper:
    """The Host of a round.  `report(text, count)` receives its progress."""

    def __init__(self, cluster: Internals, job: Sweep, report: Callable[[str, int], None]) -> None:
        self._cluster = cluster
        self._job, self._report = job, report
        self._began = self._reported = time.monotonic()

    def carry_out(self) -> Swept:
        """Return the result, also of a failure."""
        try:
            self.table = self._cluster.table()
            core: Any = self._cluster.access.core
            self.name, self.id, self.timeline = core.cluster, core.cluster_id, core.history
            settings = self.table.policies.blobs
            bucket = bucket_of(settings, self._job.bucket)
            if bucket is None or settings.generation != self._job.key or self.table.read_only:
                raise RequestRefused('the settings of the cluster have changed')
            with closing(self._connect(bucket)) as client:
                return Round(self, client, self._job).run()
        except POSError as error:
            return NOT_SWEPT._replace(failure=as_reason(str(error)) or type(error).__name__,
                                      is_refusal=isinstance(error, BucketRefused))
        except sqlite3.Error as error:
            return NOT_SWEPT._replace(failure=as_reason(
                'its temporary file has failed (%s): check the free space in TMPDIR' % error))

    def _connect(self, bucket: Any) -> BucketClient:
        return BucketClient.of_cluster(bucket)

    def references(self) -> Iterable[Reference]:
        return (found.reference for found in references.scan(
            self._cluster, every_copy=True, on_page=lambda: self.report('reading the revisions')))

    def last_tid(self) -> int:
        return self._cluster.sync()

    def time(self) -> float:
        return float(self._job.time + time.monotonic() - self._began)

    def commit(self, packet: CommitRound) -> None:
        self._cluster.ask(packet)

    def report(self, text: str) -> None:
        if time.monotonic() - self._reported >= REPORT_EVERY:
            self._reported = time.monotonic()
            self._report(text, 0)

    def for_each(self, function: Callable[[Any], None], items: list[Any]) -> None:
        deque(in_order(lambda item, scope: function(item), items, AT_ONCE), 0)
