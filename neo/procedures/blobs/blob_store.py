"""`neoctl set blob-store`: everything is verified before the cluster changes."""
import os
from argparse import Namespace
from contextlib import closing, suppress
from typing import Any

from ...backup.store.overlap import backup_around
from ...client.blobs.bucket.names import BLOBS
from ...client.blobs.bucket.prefix import BucketClient
from ...client.exception import BucketRefused
from ...cluster.monitoring.summary import Nothing
from ...cluster.table.blob_settings import bucket_of, is_forgotten, url_of
from ...ctl.commands import Misused
from ...ctl.show import count
from ...jobs.blob_upkeep.checking import BucketCheck
from ...jobs.bucket_deletion import ownership
from ...jobs.bucket_deletion.ownership import Owner
from ...protocol.packets import DescribeCluster, SetBlobStore
from ...protocol.types import BlobSettings, Bucket, Site
from ..call import Call
from ..client_connection import translated
from .blob_commands import connected, counter, settings_of
from .probing import probe

LATE_UPLOADS = ('. If applications were running, copy once more, without deleting anything at the'
                ' new location. Run `neoctl blobs check` before you delete the old objects')


@translated()
def change(call: Call) -> str:
    """Change the setting, and return the answer.  Raises Nothing and NoAnswer."""
    options = call.options
    if options.store is None:
        if options.endpoint or options.above is not None or options.take_over or options.force:
            raise Misused('set blob-store: `cluster` takes no options')
        return str(call.ask(SetBlobStore(None, None, False)).message)
    description = call.ask(DescribeCluster())
    settings = settings_of(description)
    wanted = _named(options, settings)
    with closing(BucketClient(wanted, options.timeout)) as client:
        owner = ownership.read(client)
        bucket = wanted._replace(id=owner.bucket) if owner else wanted
        known = bucket_of(settings, bucket.id)
        if known and known != wanted and wanted in settings.buckets:
            raise Nothing('%s was already in use when %s was copied into it: copy to an unused'
                          ' prefix instead. %s'
                          % (url_of(wanted), url_of(known), ownership.wrong_owner_text(client)))
        if owner is None:
            _check_not_nested(client)
        if known != bucket and (backup := backup_around(client)):
            raise Nothing('%s overlaps the backup in %s: choose another prefix'
                          % (url_of(bucket), url_of(backup)))
        takes_over = owner is not None and owner.cluster_id != description.cluster_id
        if owner and takes_over and not options.take_over:
            if (known, settings.current) != (bucket, bucket.id):
                raise Nothing(
                    '%s belongs to another cluster, named %s: choose another prefix. If this'
                    ' cluster replaces that one, add --take-over' % (url_of(bucket), owner.cluster))
            takes_over = False          # as after a promotion: only the threshold changes
        is_lost = owner is None and known is not None and any(client.list(BLOBS))
        if is_lost and not options.take_over:
            raise Nothing('%s has lost its object `%s`: check its lifecycle rules, and add'
                          ' --take-over to write it again' % (url_of(bucket), ownership.OWNER))
        call.ask(SetBlobStore(bucket, options.above, True))
        warning = probe(client, options.timeout)
        is_copy = known not in (None, bucket)
        if is_copy and not options.force:
            _check_copy(call, description, bucket)
        adopts = (takes_over or is_lost or bucket != known) and any(client.list(BLOBS))
        if owner is None or takes_over:
            wish = Owner(bucket.id, description.cluster, description.cluster_id,
                         Site(*description.table.site).epoch)
            found = (ownership.write if is_lost else ownership.take_over if takes_over else
                     ownership.claim)(client, wish)
            if (found.bucket, found.cluster_id) != (wish.bucket, wish.cluster_id):
                raise Nothing('cluster %s has just claimed %s: choose another prefix'
                              % (found.cluster, url_of(bucket)))
    answer = call.ask(SetBlobStore(bucket, options.above, False, adopts))
    return str(answer.message) + LATE_UPLOADS * is_copy + warning


def _named(options: Namespace, settings: BlobSettings) -> Bucket:
    """Return the listed bucket that the options name, or one with a new id."""
    def rank(bucket: Bucket) -> tuple[bool, bool]:
        return bucket.id != settings.current, is_forgotten(settings, bucket.id)
    for bucket in sorted(settings.buckets, key=rank):
        is_named = (bucket.name, bucket.prefix) == options.store
        if is_named and options.endpoint in (None, bucket.endpoint):
            return bucket
    name, prefix = options.store
    return Bucket(os.urandom(8), name, prefix, options.endpoint or '')


def _check_not_nested(client: BucketClient) -> None:
    """Refuse a prefix inside that of another cluster, as far as the credentials can tell."""
    for parent in client.parents():
        with suppress(BucketRefused):
            if owner := ownership.read(parent):
                raise Nothing('%s is inside %s, which belongs to cluster %s: choose another prefix'
                              % (url_of(client.bucket), url_of(parent.bucket), owner.cluster))


def _check_copy(call: Call, description: Any, bucket: Bucket) -> None:
    with connected(call, description) as (storage, line):
        done = BucketCheck(storage, [bucket], counter(line)).run()
    if done.unchecked:
        raise Nothing(done.unchecked[bucket])
    if done.faults:
        raise Nothing('%s is an incomplete copy: it lacks %s. Copy again; to use it as it is, add'
                      ' --force' % (url_of(bucket), count(done.faults, 'object')))
