"""`neoctl blobs resume`: only the owner of a prefix deletes there, suspended or not."""
from contextlib import closing

from ZODB.POSException import StorageError

from ...client.blobs.bucket.prefix import BucketClient
from ...cluster.monitoring.summary import Nothing
from ...cluster.table.blob_settings import live_buckets, not_owned_text, url_of
from ...cluster.table.partition_table import PartitionTable
from ...jobs.bucket_deletion import ownership
from ...protocol.packets import DescribeCluster, SetDeletion
from ...protocol.types import Bucket
from ..call import Call
from .blob_commands import settings_of


def resume(call: Call) -> str:
    """End the suspension, and return the answer.  Raises Nothing if the cluster owns none of its
    prefixes.  The suspension ends even then, or its warning would last forever."""
    texts = [call.ask(SetDeletion(None, False, None)).message]
    description = call.describe()
    buckets = live_buckets(settings_of(description))
    foreign = []
    for bucket in buckets:
        try:
            if reason := _why_foreign(bucket, description, call.options.timeout):
                foreign.append(reason)
        except StorageError as error:
            texts.append('whether this cluster owns %s, and so deletes there, was NOT checked: %s'
                         % (url_of(bucket), error))
    if foreign and len(foreign) == len(buckets):
        raise Nothing('deletion is not suspended now, but ' + '; '.join(foreign))
    return '; '.join(texts + foreign)


def _why_foreign(bucket: Bucket, description: DescribeCluster.Answer, timeout: float) -> str:
    """Return why the prefix is not this cluster's, or ''.  Raises StorageError."""
    with closing(BucketClient.of_cluster(bucket, timeout)) as client:
        owner = ownership.read(client)
        if owner is None:
            return ''                   # the next round claims it, or warns
        if owner.bucket != bucket.id:
            return ownership.wrong_owner_text(client)
    assert description.cluster_id is not None
    table = PartitionTable.unpack(description.table)
    me = ownership.Owner(bucket.id, description.cluster, description.cluster_id, table.site.epoch)
    if owner.cluster_id == me.cluster_id or ownership.inherits(me, owner, table):
        return ''
    url = url_of(bucket)
    return '%s is %s' % (url, not_owned_text(url, 'another cluster, named ' + owner.cluster))
