"""`neoctl set blob-store`: everything is verified before the cluster changes."""
import os
from contextlib import closing, suppress
from typing import TYPE_CHECKING

from ...cluster.formatting import count
from ...cluster.monitoring.summary import Nothing
from ...cluster.table.blob_settings import (CLUSTER, bucket_of, exact_size, is_forgotten,
                                            parse_endpoint, parse_size, parse_url, url_of)
from ...configuration.command_line import typed
from ...protocol import packets
from ...protocol.packets import DescribeCluster
from ...protocol.types import NO_BUCKETS, BlobSettings, Bucket
from ..base.arguments import argument, flag
from ..base.command import ClusterCommand, Misused, Output
from ..base.connection import storage_errors
from ..base.losses import table_of
from .common import blob_settings, counter, scanning

if TYPE_CHECKING:
    from ...bucket.prefix import BucketClient
    from ...jobs.bucket_deletion.ownership import Owner

LATE_UPLOADS = ('. If applications were running, copy once more, without deleting anything at the'
                ' new location. Run `neoctl blobs check` before you delete the old objects')


def _store(text: str) -> tuple[str, str] | None:
    """Return the bucket and the prefix, or None for the cluster."""
    return None if text == CLUSTER else parse_url(text)


class SetBlobStore(ClusterCommand):
    name = 'set blob-store'
    help = 'where new blobs go: to an S3 bucket, or into the cluster'
    details = """After `--take-over`, the previous owner keeps a pin, and deletion is suspended."""

    store: tuple[str, str] | None = argument(
        metavar='s3://BUCKET/PREFIX|cluster', type=typed(_store),
        help='an empty prefix that only this cluster will use')
    endpoint: str | None = argument(
        '--endpoint', metavar='URL', type=typed(parse_endpoint), help='address of the store'
        ' (default: as set before for this prefix, or else that of the AWS configuration)')
    above: int | None = argument(
        '--above', metavar='SIZE', type=typed(parse_size), help='smaller blobs stay in the cluster'
        ' (default: as set before, at first %s)' % exact_size(NO_BUCKETS.above))
    take_over: bool = flag(
        '--take-over', help='become the owner of the prefix of another cluster, such as a lost one'
        ' whose backup you will restore')
    force: bool = flag('--force', help='use a copy of a prefix even if it lacks objects')

    description: DescribeCluster.Answer
    settings: BlobSettings
    owner: 'Owner | None'               # as the prefix names it
    bucket: Bucket                      # the prefix, with the id that its owner has given it
    known: Bucket | None                # where the cluster has had that id so far

    def run(self) -> Output:
        if self.store is None:
            if self.endpoint or self.above is not None or self.take_over or self.force:
                raise Misused('set blob-store: `cluster` takes no options')
            return self.cluster.ask(packets.SetBlobStore(None, None, False)).message
        from ...bucket.prefix import BucketClient
        self.description = self.cluster.describe()
        self.settings = blob_settings(self.description)
        wanted = self._named_bucket(*self.store)
        with storage_errors(), closing(BucketClient(wanted, self.cluster.timeout)) as client:
            return self._switch_to(client)

    def _named_bucket(self, name: str, prefix: str) -> Bucket:
        """Return the listed bucket that the arguments name, or one with a new id."""
        def rank(bucket: Bucket) -> tuple[bool, bool]:
            return bucket.id != self.settings.current, is_forgotten(self.settings, bucket.id)
        for bucket in sorted(self.settings.buckets, key=rank):
            is_named = (bucket.name, bucket.prefix) == (name, prefix)
            if is_named and self.endpoint in (None, bucket.endpoint):
                return bucket
        return Bucket(os.urandom(8), name, prefix, self.endpoint or '')

    def _switch_to(self, client: 'BucketClient') -> str:
        from ...jobs.blob_upkeep.probing import probe
        self._identify(client)
        self._check_location(client)
        takes_over = self._must_take_over()
        has_lost_owner = self._has_lost_owner(client)
        # The primary may refuse too: ask it before anything is written to the store.
        self.cluster.ask(packets.SetBlobStore(self.bucket, self.above, True))
        warning = probe(client, self.cluster.timeout)
        is_copy = self.known not in (None, self.bucket)
        if is_copy and not self.force:
            self._check_copy()

        is_new_to_cluster = takes_over or has_lost_owner or self.bucket != self.known
        adopts_blobs = is_new_to_cluster and _has_blobs(client)
        if self.owner is None or takes_over:
            self._become_owner(client, has_lost_owner)
        request = packets.SetBlobStore(self.bucket, self.above, False, adopts_blobs)
        message = self.cluster.ask(request).message
        if is_copy:
            message += LATE_UPLOADS
        return message + warning

    def _identify(self, client: 'BucketClient') -> None:
        from ...jobs.bucket_deletion import ownership
        wanted = client.bucket
        self.owner = ownership.read(client)
        self.bucket = wanted._replace(id=self.owner.bucket) if self.owner else wanted
        self.known = bucket_of(self.settings, self.bucket.id)
        if self.known and self.known != wanted and wanted in self.settings.buckets:
            raise Nothing('%s was already in use when %s was copied into it: copy to an unused'
                          ' prefix instead. %s'
                          % (url_of(wanted), url_of(self.known),
                             ownership.wrong_owner_text(client)))

    def _check_location(self, client: 'BucketClient') -> None:
        from ...backup.store.overlap import backup_around
        if self.owner is None:
            _check_not_nested(client)
        if self.known != self.bucket and (backup := backup_around(client)):
            raise Nothing('%s overlaps the backup in %s: choose another prefix'
                          % (url_of(self.bucket), url_of(backup)))

    def _must_take_over(self) -> bool:
        """Refuse the prefix of another cluster without --take-over."""
        if self.owner is None or self.owner.cluster_id == self.description.cluster_id:
            return False
        if self.take_over:
            return True
        if self.known == self.bucket and self.settings.current == self.bucket.id:
            return False                # as after a promotion: only the threshold changes
        raise Nothing('%s belongs to another cluster, named %s: choose another prefix. If this'
                      ' cluster replaces that one, add --take-over'
                      % (url_of(self.bucket), self.owner.cluster))

    def _has_lost_owner(self, client: 'BucketClient') -> bool:
        """Refuse such a prefix without --take-over."""
        from ...jobs.bucket_deletion.ownership import OWNER
        if self.owner is not None or self.known is None or not _has_blobs(client):
            return False
        if not self.take_over:
            raise Nothing('%s has lost its object `%s`: check its lifecycle rules, and add'
                          ' --take-over to write it again' % (url_of(self.bucket), OWNER))
        return True

    def _check_copy(self) -> None:
        from ...jobs.blob_upkeep.checking import BucketCheck
        with scanning(self.cluster, self.description) as (storage, line):
            done = BucketCheck(storage, [self.bucket], counter(line)).run()
        if done.unchecked:
            raise Nothing(done.unchecked[self.bucket])
        if done.faults:
            raise Nothing('%s is an incomplete copy: it lacks %s. Copy again; to use it as it is,'
                          ' add --force' % (url_of(self.bucket), count(done.faults, 'object')))

    def _become_owner(self, client: 'BucketClient', has_lost_owner: bool) -> None:
        from ...jobs.bucket_deletion import ownership
        description = self.description
        assert description.cluster_id is not None
        me = ownership.Owner(self.bucket.id, description.cluster, description.cluster_id,
                             table_of(description).site.epoch)
        if has_lost_owner:
            found = ownership.write(client, me)
        elif self.owner is None:
            found = ownership.claim(client, me)
        else:
            found = ownership.take_over(client, me)
        if (found.bucket, found.cluster_id) != (me.bucket, me.cluster_id):
            raise Nothing('cluster %s has just claimed %s: choose another prefix'
                          % (found.cluster, url_of(self.bucket)))


def _has_blobs(client: 'BucketClient') -> bool:
    from ...bucket.names import BLOBS
    return any(client.list(BLOBS))


def _check_not_nested(client: 'BucketClient') -> None:
    """Refuse a prefix inside that of another cluster, as far as the credentials can tell."""
    from ...client.exception import BucketRefused
    from ...jobs.bucket_deletion import ownership
    for parent in client.parents():
        with suppress(BucketRefused):
            if owner := ownership.read(parent):
                raise Nothing('%s is inside %s, which belongs to cluster %s: choose another prefix'
                              % (url_of(client.bucket), url_of(parent.bucket), owner.cluster))
