"""A new standby as a target.  It follows the cluster of the backup only once it is an exact copy
(docs/design/standby.md, "Seeding")."""
import time
from collections.abc import Iterable
from contextlib import closing

from ...backup.source.source import BackupClient
from ...backup.store.errors import BackupError
from ...bucket.prefix import BucketClient
from ...cli.console import Console
from ...cluster.durations import period_words
from ...cluster.ids import time_of
from ...cluster.nodes.roles import may_send_commands
from ...cluster.table.blob_settings import live_buckets, pin_of
from ...jobs.bucket_deletion import pins
from ...protocol.limits import SITE_FRESH, SITE_POLL
from ...protocol.packets import DescribeSite, FinishSeeding
from ...protocol.types import NO_POLICIES, BlobSettings, Incomplete, Upstream
from ...protocol.wording import UPSTREAM
from ..backup.source import BackupSource
from .restored import RestoredCluster


class Standby(RestoredCluster):

    def __init__(self, entries: BackupClient, masters: str, console: Console, spool: str,
                 backup: BackupSource) -> None:
        super().__init__(entries, masters, console, spool)
        self._console = console
        self._backup = backup
        file = backup.branch.files[-1]
        self.upstream = Upstream(file.cluster, file.cluster_id, file.history, None, None)
        # When the restored state was last known to be current.
        self._as_of = file.time if backup.point >= backup.branch.last else time_of(backup.point)

    @property
    def _blobs(self) -> BlobSettings:
        return (self._backup.facts().policies or NO_POLICIES).blobs

    def check(self) -> None:
        name = self.name
        table = self.client.internals.table()
        secured = self.client.internals.protection
        if secured is not None and not may_send_commands(secured.role):
            # The primary would refuse only the last step, after the whole copy.
            raise BackupError('seeding requires the certificate or secret of an operator, or of an'
                              ' admin node, of ' + name)
        if self.read_state().cluster_id == self.upstream.cluster_id:
            raise BackupError('this is the backup of %s itself: a standby is seeded from the backup'
                              ' of the cluster that it will follow' % name)
        if table.follows:
            raise BackupError(
                '%s is a standby of cluster %s already. To seed it again, run `neoctl drill`'
                ' and `neoctl truncate 0x0` there, which permanently erases all of its data'
                % (name, table.upstream.cluster))
        if self._watches_another():
            raise BackupError(
                'this is the backup of cluster %s (%s), but %s of %s name another cluster. Use a'
                ' backup of that one, not of a standby or of an earlier cluster of that name' % (
                    self.upstream.cluster, self.upstream.cluster_id[:8].hex(), UPSTREAM, name))

    def _watches_another(self) -> bool:
        """The last report of an upstream that was just replaced counts for some seconds."""
        deadline = time.monotonic() + SITE_FRESH + SITE_POLL
        expected = None, self.upstream.cluster_id
        while self.client.ask(DescribeSite()).report.watches not in expected:
            if time.monotonic() > deadline:
                return True
            time.sleep(SITE_POLL)
        return False

    def mark(self, reason: Incomplete) -> None:
        super().mark(reason)
        self._pin()                     # not earlier: a refused command must leave no pin

    def _pin(self) -> None:
        """Stop the deletion of objects until this standby has caught up.  What the cluster has
        confirmed as an earlier standby is not true of the restored state."""
        blobs = self._blobs
        cluster_id = self.read_state().cluster_id
        for bucket in live_buckets(blobs):
            with closing(BucketClient(bucket)) as client:
                pins.confirm(client, pin_of(cluster_id), 'cluster ' + self.name, 0, ())
        if blobs.buckets and time.time() - self._as_of > blobs.grace:
            self._console.notify(
                'this state is older than the blob-grace of %s, so blobs that were replaced since'
                ' may be gone from the bucket. Do not promote the standby before it has caught up'
                % period_words(blobs.grace))

    def unmark(self, reason: Incomplete, last: int) -> None:
        self.client.ask(FinishSeeding(self.upstream, last, self._blobs))

    def suspensions(self) -> Iterable[str]:
        return ()                       # the policies of its upstream apply
