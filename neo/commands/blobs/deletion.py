"""`neoctl set blob-grace`, `blobs suspend`, `resume` and `unpin`: when objects are deleted."""
from collections.abc import Iterator
from contextlib import closing

from ...cluster.durations import months_advice, period_text, period_words, seconds_in
from ...cluster.monitoring.summary import Nothing
from ...cluster.table.blob_settings import live_buckets, not_owned_text, pin_of, url_of
from ...cluster.table.partition_table import PartitionTable
from ...cluster.table.policies import LONGEST
from ...protocol.packets import DescribeCluster, SetDeletion
from ...protocol.types import Bucket
from ..base.arguments import argument
from ..base.command import ClusterCommand, Output, Risk
from ..base.connection import storage_errors
from ..base.losses import table_of
from ..base.periods import Period, period_argument
from .common import blob_settings


def _grace(text: str) -> int:
    seconds = seconds_in(text)
    if not seconds or seconds > LONGEST:
        raise ValueError('%r is not a duration from 1s to %s, such as 7d%s' % (
            text, period_text(LONGEST), months_advice(text)))
    return seconds


class SetBlobGrace(ClusterCommand):
    name = 'set blob-grace'
    help = 'how long an object stays in the bucket after nothing needs it any more'
    destroys = 'unneeded objects in buckets, if the time is shortened'

    period: Period = period_argument(_grace, 'DURATION', 'such as 7d, the default',
                                     removes_data=True)

    def risks(self) -> Iterator[Risk]:
        yield Risk(self._loss)

    def _loss(self, description: DescribeCluster.Answer) -> str:
        settings = table_of(description).policies.blobs
        seconds = self.period.seconds or 0
        if not settings.buckets or seconds >= settings.grace:
            return ''
        return 'unneeded objects would be deleted from buckets after %s instead of %s' % (
            period_words(seconds), period_words(settings.grace))

    def run(self) -> Output:
        return self.cluster.ask(SetDeletion(self.period.seconds, None, None)).message


class BlobsSuspend(ClusterCommand):
    name = 'blobs suspend'
    help = 'stop deleting unreferenced objects from buckets'
    details = """A running round stops too. The cluster warns until you resume."""

    def run(self) -> Output:
        return self.cluster.ask(SetDeletion(None, True, None)).message


class BlobsResume(ClusterCommand):
    name = 'blobs resume'
    help = ('delete unreferenced objects again, after `suspend`, a truncation, a forced start, a'
            ' takeover or a restore')
    destroys = 'unreferenced objects in buckets'

    def risks(self) -> Iterator[Risk]:
        yield Risk(self._loss)

    def _loss(self, description: DescribeCluster.Answer) -> str:
        settings = table_of(description).policies.blobs
        if settings.buckets and settings.suspended:
            return 'unreferenced objects would be deleted from buckets again'
        return ''

    def run(self) -> Output:
        """Only the owner of a prefix deletes there, so fail if the cluster owns none of them.  The
        suspension ends even then, or its warning would last forever."""
        from ZODB.POSException import StorageError
        texts = [self.cluster.ask(SetDeletion(None, False, None)).message]
        description = self.cluster.describe()
        buckets = live_buckets(blob_settings(description))
        foreign = []
        for bucket in buckets:
            try:
                if reason := self._why_foreign(bucket, description):
                    foreign.append(reason)
            except StorageError as error:
                texts.append('whether this cluster owns %s, and so deletes there, was NOT checked:'
                             ' %s' % (url_of(bucket), error))
        if foreign and len(foreign) == len(buckets):
            raise Nothing('deletion is not suspended now, but ' + '; '.join(foreign))
        return '; '.join(texts + foreign)

    def _why_foreign(self, bucket: Bucket, description: DescribeCluster.Answer) -> str:
        """Return why the prefix is not this cluster's, or ''.  Raises StorageError."""
        from ...bucket.prefix import BucketClient
        from ...jobs.bucket_deletion import ownership
        with closing(BucketClient.of_cluster(bucket, self.cluster.timeout)) as client:
            owner = ownership.read(client)
            if owner is None:
                return ''               # the next round claims it, or warns
            if owner.bucket != bucket.id:
                return ownership.wrong_owner_text(client)
        assert description.cluster_id is not None
        table = PartitionTable.unpack(description.table)
        me = ownership.Owner(bucket.id, description.cluster, description.cluster_id,
                             table.site.epoch)
        if owner.cluster_id == me.cluster_id or ownership.inherits(me, owner, table):
            return ''
        url = url_of(bucket)
        return '%s is %s' % (url, not_owned_text(url, 'another cluster, named ' + owner.cluster))


class BlobsUnpin(ClusterCommand):
    name = 'blobs unpin'
    help = ('stop keeping objects for a backup, a standby or a previous owner that is gone for'
            ' good. If it still exists, it loses blobs')
    details = """It changes only prefixes that this cluster owns. A holder that still runs pins them
        again."""
    destroys = 'blobs that only the holder needs'

    pin: str = argument(metavar='PIN', help='its name, as `print blobs` shows it')

    def risks(self) -> Iterator[Risk]:
        yield Risk(self._loss)

    def _loss(self, description: DescribeCluster.Answer) -> str:
        if not table_of(description).policies.blobs.buckets:
            return ''
        return 'blobs that only the holder of the pin %s needs would be deleted' % self.pin

    def run(self) -> Output:
        from ...jobs.bucket_deletion import pins
        description = self.cluster.describe()
        settings = blob_settings(description)
        if not pins.NAME.fullmatch(self.pin) or not settings.buckets:
            raise Nothing('there is no such pin: see `neoctl print blobs`')
        assert description.cluster_id is not None
        if self.pin == pin_of(description.cluster_id):
            raise Nothing('that is the pin of this cluster, which only blocks others')
        # First the table, or a worker would write the pin again.
        done = [self.cluster.ask(SetDeletion(None, None, self.pin)).message]
        with storage_errors():
            for bucket in live_buckets(settings):
                done.append(self._remove_from(bucket, description.cluster_id))
        if not any(done):
            raise Nothing('no prefix that this cluster owns has the pin %s: see `neoctl print'
                          ' blobs`' % self.pin)
        return '; '.join(filter(None, done))

    def _remove_from(self, bucket: Bucket, cluster_id: bytes) -> str:
        """Remove the pin if this cluster owns the prefix.  Return what was done, or ''."""
        from ...bucket.prefix import BucketClient
        from ...jobs.bucket_deletion import ownership, pins
        with closing(BucketClient.of_cluster(bucket, self.cluster.timeout)) as client:
            owner = ownership.read(client)
            pin = pins.read(client, self.pin)
            if pin is None or owner is None or owner.cluster_id != cluster_id:
                return ''
            pins.remove(client, self.pin)
        return '%s no longer keeps objects for %s' % (url_of(bucket), pin.holder)
