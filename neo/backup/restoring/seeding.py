"""Seeding a standby: an exact restore, after which the cluster follows the one that was backed up
(docs/design/standby.md, "Seeding")."""
import time
from collections.abc import Callable
from contextlib import closing

from ...client.blobs.bucket.prefix import BucketClient
from ...cluster.durations import period_words
from ...cluster.ids import time_of
from ...cluster.nodes.roles import may_send_commands
from ...cluster.table.blob_settings import live_buckets, pin_of
from ...copying.progress import Progress
from ...jobs.bucket_deletion import pins
from ...protocol.limits import SITE_FRESH, SITE_POLL
from ...protocol.packets import DescribeSite, FinishSeeding
from ...protocol.types import NO_POLICIES, Upstream
from ..store.branches import Branch
from ..store.errors import BackupError
from .into_cluster import ClusterRestore
from .restore import BackupSide, ClusterSide


class Seeding(ClusterRestore):
    """`notify(text)` prints a warning."""

    def __init__(self, source: BackupSide, branch: Branch, destination: ClusterSide,
                 progress: Progress, stop: Callable[[], bool],
                 notify: Callable[[str], None]) -> None:
        super().__init__(source, destination, progress, stop, for_standby=True)
        file, self._notify = branch.files[-1], notify
        self._blobs = (source.facts().policies or NO_POLICIES).blobs
        self.upstream = Upstream(file.cluster, file.cluster_id, file.history, None, None)
        # When the restored state was last known to be current.
        self._as_of = file.time if source.point >= branch.last else time_of(source.point)
        self._is_pinned = False

    def restore(self) -> None:
        name = self.destination.name
        upstream = self.destination.upstream()
        secured = self.destination.cluster.protection
        if secured is not None and not may_send_commands(secured.role):
            # The primary would refuse only the last step, after the whole copy.
            raise BackupError('seeding requires the certificate or secret of an operator, or of an'
                              ' admin node, of ' + name)
        if self.destination.read_state().cluster_id == self.upstream.cluster_id:
            raise BackupError('this is the backup of %s itself: a standby is seeded from the backup'
                              ' of the cluster that it will follow' % name)
        if upstream is not None:
            raise BackupError(
                '%s is a standby of cluster %s already. To seed it again, run `neoctl drill`'
                ' and `neoctl truncate 0x0` there' % (name, upstream.cluster))
        if self._watches_another():
            raise BackupError(
                'this is the backup of cluster %s (%s), but the `upstream-*` options of %s name'
                ' another cluster. Use a backup of that one, not of a standby or of an earlier'
                ' cluster of that name' % (
                    self.upstream.cluster, self.upstream.cluster_id[:8].hex(), name))
        super().restore()

    def _watches_another(self) -> bool:
        """The last report of an upstream that was just replaced counts for some seconds."""
        deadline = time.monotonic() + SITE_FRESH + SITE_POLL
        expected = None, self.upstream.cluster_id
        while self.destination.ask(DescribeSite()).report.watches not in expected:
            if time.monotonic() > deadline:
                return True
            time.sleep(SITE_POLL)
        return False

    def _pin(self) -> None:
        """Stop the deletion of objects until this standby has caught up.  What the cluster has
        confirmed as an earlier standby is not true of the restored state."""
        cluster_id = self.destination.read_state().cluster_id
        for bucket in live_buckets(self._blobs):
            with closing(BucketClient(bucket)) as client:
                pins.confirm(client, pin_of(cluster_id), 'cluster ' + self.destination.name, 0, ())
        if self._blobs.buckets and time.time() - self._as_of > self._blobs.grace:
            self._notify('this state is older than the blob-grace of %s, so blobs that were'
                         ' replaced since may be gone from the bucket. Do not promote the standby'
                         ' before it has caught up' % period_words(self._blobs.grace))
        self._is_pinned = True

    def _mark(self, restoring: bool) -> None:
        if restoring:
            super()._mark(True)
            if not self._is_pinned:     # not earlier: a refused command must leave no pin
                self._pin()
        else:
            self.destination.ask(FinishSeeding(self.upstream, self.last, self._blobs))
