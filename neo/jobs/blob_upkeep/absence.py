"""The evidence that a prefix is gone (docs/design/buckets.md, "Forgotten prefixes")."""
from contextlib import closing, suppress
from itertools import islice

from ...bucket.names import BLOBS, reference_of
from ...bucket.prefix import BucketClient
from ...bucket.s3 import Refused, is_unreachable
from ...bucket.tasks import in_order
from ...client.exception import BucketRefused, BucketUnavailable
from ...cluster.monitoring.summary import Nothing
from ...cluster.table.blob_settings import location_of
from ...protocol.types import Bucket
from ..bucket_deletion import ownership
from .losses import Loss

SAMPLE = 32                     # objects of which one must be readable


def why_gone(bucket: Bucket, loss: Loss, timeout: float, force: bool) -> str:
    """Return the evidence that the prefix is gone, or raise Nothing."""
    location = location_of(bucket)
    try:
        with closing(BucketClient(bucket, timeout)) as client:
            if not _is_readable(client, loss):
                return '%s has no blob of this cluster' % location
    except (BucketRefused, BucketUnavailable) as error:
        if isinstance(error, BucketUnavailable) and is_unreachable(error):
            return '%s is unavailable: %s' % (location, error.__cause__)
        if isinstance(error, Refused) and error.code == 'NoSuchBucket':
            return 'the bucket of %s does not exist' % location
        if force:
            return '%s was not checked: %s' % (location, error)
        raise Nothing('%s may be readable for others: %s. If nobody has access any more, add'
                      ' --force' % (location, error)) from error
    raise Nothing('%s is readable, so nothing was changed. The cluster stops using it after'
                  ' `neoctl blobs move`, a pack and blob-grace' % location)


def _has_blobs(client: BucketClient) -> bool:
    """Raises BucketRefused if the store only lists them: it may have lost its disks or its key."""
    blobs = ((reference, listed.size) for listed in client.list(BLOBS)
             if (reference := reference_of(client.bucket, listed.key)))
    sample = list(islice(blobs, SAMPLE))
    reads = in_order(lambda blob, scope: client.is_readable(*blob, scope=scope), sample, SAMPLE)
    if sample and not any(list(reads)):
        raise BucketRefused('it lists blobs, but none of the first %d can be read' % len(sample))
    return bool(sample)


def _is_readable(client: BucketClient, loss: Loss) -> bool:
    has_blobs = _has_blobs(client)
    owner = None
    with suppress(BucketRefused, BucketUnavailable):
        owner = ownership.read(client)
    if owner is None:
        return has_blobs
    # The owner alone proves little: a round of deletion claims an emptied prefix again.
    return owner.bucket == client.bucket.id and (has_blobs or loss == Loss())
