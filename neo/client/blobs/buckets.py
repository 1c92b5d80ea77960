"""The buckets of a storage's cluster, and a client for each."""
import os
from collections import Counter
from collections.abc import Callable
from typing import NamedTuple

from ...bucket.names import Reference
from ...bucket.prefix import BucketClient
from ...bucket.tasks import Scope, Task
from ...cluster.table.blob_settings import bucket_of, is_forgotten, location_of, undo_advice
from ...cluster.table.partition_table import PartitionTable
from ...protocol.types import Bucket, ClientKind
from ..exception import BucketForgotten, BucketRefused, BucketUnavailable
from ..session.access import Access

TIMEOUTS = 2.0, 600.0           # the range to which `wait-timeout` is limited for a store
LONGEST_SIGNATURE = 7 * 86400   # seconds: the limit of S3
COUNTERS = ('uploads', 'bytes_uploaded', 'reused', 'downloads', 'bytes_downloaded', 'retries',
            'failures')


class Target(NamedTuple):
    """Where a table sends new blobs."""
    bucket: Bucket
    generation: int


def target_of(table: PartitionTable, size: int | None = None) -> Target | None:
    """Return where a blob of this size goes (None: a large one), or None for the cluster."""
    settings = table.policies.blobs
    if settings.current is None or size is not None and size <= settings.above:
        return None
    return next(Target(bucket, settings.generation) for bucket in settings.buckets
                if bucket.id == settings.current)


class Buckets:

    def __init__(self, access: Access) -> None:
        self._access = access
        self._process = os.getpid()
        self._clients: dict[Bucket, BucketClient] = {}
        self._counters = Counter[str]()
        self.scope = Scope()            # of the downloads, which may outlast their callers

    def are_in_use(self) -> bool:
        return bool(self._access.ready().core.table.policies.blobs.buckets)

    def is_forgotten(self, id: bytes) -> bool:
        return is_forgotten(self._access.ready().core.table.policies.blobs, id)

    def client(self, id: bytes) -> BucketClient:
        """Return the client for the bucket with this id, at its current location."""
        if self._find(id) is None:
            self._access.run(lambda core: core.sync())       # a record can arrive before the table
        bucket = self._find(id)
        if bucket is not None:
            if self.is_forgotten(id):
                raise BucketForgotten(
                    'the file of this blob is lost: %s was declared gone for good. Restore or'
                    ' replace the blob; a migration needs --lost-blobs. %s'
                    % (location_of(bucket), undo_advice(bucket)))
            return self.client_of(bucket)
        if self._access.core.table.follows:
            raise BucketUnavailable('this standby has not yet received the location of bucket %s'
                                    % id.hex())
        raise BucketRefused(
            'a blob is in the bucket with the id %s, which the cluster does not know: add it with'
            ' `neoctl set blob-store URL`' % id.hex())

    def has(self, reference: Reference) -> bool:
        return (not self.is_forgotten(reference.bucket)
                and self.client(reference.bucket).size(reference.key) is not None)

    def signed_url(self, reference: Reference, expires: float, headers: dict[str, str]) -> str:
        """Return a URL that expires before an object that is still needed can be deleted."""
        client = self.client(reference.bucket)
        grace = self._access.ready().core.table.policies.blobs.grace
        seconds = int(min(expires, grace, LONGEST_SIGNATURE))
        return client.signed_url(reference.key, seconds, headers)

    def _find(self, id: bytes) -> Bucket | None:
        return bucket_of(self._access.ready().core.table.policies.blobs, id)

    def client_of(self, bucket: Bucket) -> BucketClient:
        clients = self._own()
        if bucket not in clients:
            timeout = min(max(self._access.core.wait_timeout, TIMEOUTS[0]), TIMEOUTS[1])
            clients.setdefault(bucket, BucketClient.of_cluster(bucket, timeout, self._counters))
        return clients[bucket]

    def wait[Result](self, bucket: Bucket, digest: bytes, start: Callable[[], Task[Result]],
                     tick: Callable[[], object] = int) -> Result:
        """Return the result of a transfer.  Only an application has other work in an outage."""
        if self._access.core.client_kind != ClientKind.APPLICATION:
            return start().result(tick)
        return self.client_of(bucket).outages.wait(digest, start, tick)

    def _own(self) -> dict[Bucket, BucketClient]:
        """Return the clients of this process: a child must not use its parent's connections."""
        if self._process != os.getpid():
            self._clients, self._counters, self.scope = {}, Counter[str](), Scope()
            self._process = os.getpid()
        return self._clients

    def statistics(self) -> dict[str, int]:
        self._own()
        return {name: self._counters[name] for name in COUNTERS}

    def close(self) -> None:
        for client in list(self._own().values()):
            client.close()
        self.scope.cancel()
