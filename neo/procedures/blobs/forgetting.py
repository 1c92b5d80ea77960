"""`neoctl blobs forget` (docs/design/buckets.md, "Forgotten prefixes")."""
from argparse import Namespace
from collections.abc import Iterator
from contextlib import closing, suppress
from itertools import islice

from ...client.blobs.bucket.names import BLOBS, reference_of
from ...client.blobs.bucket.prefix import BucketClient
from ...client.blobs.bucket.s3 import Refused, is_unreachable
from ...client.blobs.bucket.tasks import in_order
from ...client.exception import BucketRefused, BucketUnavailable
from ...cluster.monitoring.summary import Nothing
from ...cluster.table.blob_settings import forgotten_buckets, location_of
from ...ctl.blobs import loss_text
from ...jobs.blob_upkeep.losses import Loss, loss_of
from ...jobs.bucket_deletion import ownership
from ...protocol.packets import ForgetBucket
from ...protocol.types import BlobSettings, Bucket
from ..call import Call, Result, Risk
from ..client_connection import translated
from .blob_commands import connected, counter, loss_data, settings_of

SAMPLE = 32                     # objects of which one must be readable


def survey(call: Call) -> Iterator[Risk]:
    options = call.options
    call.cleanup.enter_context(translated())
    description = call.describe()
    settings = settings_of(description)
    bucket = _named(options, settings)
    call.ask(ForgetBucket(bucket, options.undo, True))       # it may refuse, before the long part
    with connected(call, description) as (storage, line):
        loss = loss_of(storage.internals, bucket.id, counter(line))
    found = loss_data(bucket, loss)
    lines = ['the cluster has %s there' % loss_text(found)]
    if not options.undo and bucket not in forgotten_buckets(settings):
        lines.insert(0, _why_gone(options, bucket, loss))
        if not (options.yes or options.dry_run):
            yield Risk(lambda _: '; '.join(lines), 'Is it gone for good?')
            _why_gone(options, bucket, loss)        # the store may be back by now
    call.found = bucket, found, lines


def forget(call: Call) -> Result:
    options = call.options
    bucket, found, lines = call.found
    text = call.ask(ForgetBucket(bucket, options.undo, options.dry_run)).message
    return Result({**found, 'dry_run': options.dry_run, 'message': text}, [*lines, text])


def _named(options: Namespace, settings: BlobSettings) -> Bucket:
    namesakes = [bucket for bucket in settings.buckets
                 if (bucket.name, bucket.prefix) == options.store]
    for bucket in namesakes:
        if bucket.endpoint == (options.endpoint or ''):
            return bucket
    if options.endpoint or not namesakes:
        raise Nothing('this cluster does not use that prefix. It has %s'
                      % (', '.join(map(location_of, settings.buckets)) or 'none'))
    if len(namesakes) > 1:
        raise Nothing('this cluster has %s: choose one with --endpoint'
                      % ' and '.join(map(location_of, namesakes)))
    return namesakes[0]


def _why_gone(options: Namespace, bucket: Bucket, loss: Loss) -> str:
    """Return the evidence that the prefix is gone, or raise Nothing."""
    location = location_of(bucket)
    try:
        with closing(BucketClient(bucket, options.timeout)) as client:
            if not _is_readable(client, loss):
                return '%s has no blob of this cluster' % location
    except (BucketRefused, BucketUnavailable) as error:
        if isinstance(error, BucketUnavailable) and is_unreachable(error):
            return '%s is unavailable: %s' % (location, error.__cause__)
        if isinstance(error, Refused) and error.code == 'NoSuchBucket':
            return 'the bucket of %s does not exist' % location
        if options.force:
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
