"""`neoctl blobs unpin`."""
from argparse import Namespace
from contextlib import closing

from ...client.blobs.bucket.prefix import BucketClient
from ...client.blobs.deletion import ownership, pins
from ...cluster.monitoring.summary import Nothing
from ...cluster.table.blob_settings import pin_of, url_of
from ...protocol.packets import DescribeCluster, SetDeletion
from ..admin_connection import Admins
from .blob_commands import settings_of, translated


@translated()
def unpin(options: Namespace, answers: Admins) -> str:
    """Remove a pin from the table, and from the prefixes that this cluster owns.  Return the
    answer.  Raises Nothing and NoAnswer."""
    description, name = answers(DescribeCluster()), options.pin
    settings = settings_of(description)
    if not pins.NAME.fullmatch(name) or not settings.buckets:
        raise Nothing('there is no such pin: see `neoctl print blobs`')
    if name == pin_of(description.cluster_id):
        raise Nothing('that is the pin of this cluster, which only blocks others')
    # First the table, or a worker would write the pin again.
    done = [answers(SetDeletion(None, None, name)).message]
    for bucket in settings.buckets:
        with closing(BucketClient(bucket, options.timeout)) as client:
            owner, pin = ownership.read(client), pins.read(client, name)
            if pin and owner and owner.cluster_id == description.cluster_id:
                pins.remove(client, name)
                done.append('%s no longer keeps objects for %s' % (url_of(bucket), pin.holder))
    if not any(done):
        raise Nothing('no prefix that this cluster owns has the pin %s: see `neoctl print blobs`'
                      % name)
    return '; '.join(filter(None, done))
