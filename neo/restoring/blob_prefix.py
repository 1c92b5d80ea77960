"""What a restore does about the prefix in which a cluster keeps its blobs."""
from argparse import Namespace
from collections.abc import Callable
from contextlib import closing, suppress

from ..backup.store.branches import Branch
from ..backup.store.directory import Directory
from ..bucket.prefix import BucketClient
from ..client.exception import NEOStorageError
from ..cluster.table.blob_settings import bucket_of, location_of
from ..commands.base.connection import Connection
from ..commands.blobs.store import SetBlobStore
from ..configuration.conf_syntax import UsageError
from ..copying.backup.facts import facts_at
from ..history.errors import reason
from ..jobs.blob_upkeep.probing import PROBE
from ..protocol.packets import SetDeletion
from ..protocol.types import NO_POLICIES, BlobSettings
from .recovery import NO_CLUSTER

IF_LOST = ('If that store is lost, choose another with `neoctl set blob-store URL`. Then repeat'
           ' this command')


def settings_in(directory: Directory, branch: Branch) -> BlobSettings:
    # All points have the latest policies, and this one needs no file that may be damaged.
    settings: BlobSettings = (facts_at(directory, branch, 0).policies or NO_POLICIES).blobs
    return settings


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
        raise UsageError('this machine cannot write blobs to %s: %s. %s'
                         % (location_of(bucket), reason(error), IF_LOST))


def keep_grace(admin: Connection, own: BlobSettings, lost: BlobSettings,
               inform: Callable[[str], None]) -> None:
    """A new cluster that was given another store must not delete sooner than the lost one did."""
    if own.grace == NO_POLICIES.blobs.grace and lost.grace > own.grace:
        inform(admin.ask(SetDeletion(lost.grace, None, None)).message)


def take_over(admin: Connection, blobs: BlobSettings, inform: Callable[[str], None]) -> None:
    """Give the new cluster the prefix in which the lost one kept its blobs."""
    bucket = bucket_of(blobs, blobs.current)
    if bucket is None:
        return
    if blobs.grace != NO_POLICIES.blobs.grace:
        inform(admin.ask(SetDeletion(blobs.grace, None, None)).message)
    command = SetBlobStore(Namespace(store=(bucket.name, bucket.prefix), above=blobs.above,
                                     endpoint=bucket.endpoint or None, take_over=True))
    command.cluster = admin
    try:
        inform(str(command.run()))
    except NO_CLUSTER as error:
        raise UsageError('the blobs belong in %s: %s. %s' % (location_of(bucket), error, IF_LOST))
