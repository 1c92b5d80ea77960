"""What a restore does about the prefix in which a cluster keeps its blobs."""
from contextlib import closing, suppress

from ...client.blobs.bucket.prefix import BucketClient
from ...client.exception import NEOStorageError
from ...cluster.table.blob_settings import bucket_of, location_of, url_of
from ...configuration.conf_syntax import UsageError
from ...history.errors import reason
from ...jobs.blob_upkeep.probing import PROBE
from ...protocol.types import NO_POLICIES, BlobSettings
from .own_cluster import NO_CLUSTER, run_neoctl


def check_writable(blobs: BlobSettings) -> None:
    """Raise UsageError unless this machine can upload blobs.  The next probe of the store removes
    the object, if these credentials cannot."""
    bucket = bucket_of(blobs, blobs.current)
    if bucket is None:
        return
    key = PROBE + '/restore'
    try:
        with closing(BucketClient(bucket)) as client:
            client.put(key, b'')
            with suppress(NEOStorageError):
                client.delete([key])
    except NEOStorageError as error:
        raise UsageError('this machine cannot write blobs to %s: %s'
                         % (location_of(bucket), reason(error)))


def take_over(file: str, blobs: BlobSettings) -> None:
    """Give the new cluster the prefix in which the lost one kept its blobs."""
    bucket = bucket_of(blobs, blobs.current)
    if bucket is None:
        return
    endpoint = ['--endpoint', bucket.endpoint] if bucket.endpoint else []
    if blobs.grace != NO_POLICIES.blobs.grace:
        run_neoctl(file, 'set', 'blob-grace', '%ds' % blobs.grace, '--yes')
    try:
        run_neoctl(file, 'set', 'blob-store', url_of(bucket), *endpoint, '--take-over',
                   '--above', str(blobs.above))
    except NO_CLUSTER as error:
        raise UsageError('the blobs belong in %s: %s. If that store is lost, choose another'
                         ' with `neoctl set blob-store URL`. Then repeat this command'
                         % (location_of(bucket), error))
