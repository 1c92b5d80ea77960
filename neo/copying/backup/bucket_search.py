"""Finding a content in buckets that may be damaged, unavailable or gone.  Neither an outage nor a
refusal is ever taken for a loss."""
from collections import deque
from collections.abc import Callable, Container, Iterator
from contextlib import suppress
from functools import partial

from ...backup.source.downloads import TRIES, read_object
from ...backup.store.errors import BackupError
from ...backup.store.file_format import IndexedBlob
from ...backup.verifying.referenced import MOVED, ReferencedBlobs
from ...bucket.names import Reference, keys_of, reference_of
from ...bucket.s3 import Expired, Refused
from ...client.exception import BrokenData, BucketRefused, BucketUnavailable, MissingObject
from ...cluster.table.blob_settings import url_of
from ...jobs.bucket_deletion.ownership import OWNER

ReadContent = Callable[[], Iterator[bytes]]
OF_STORE = BucketRefused, BucketUnavailable
READ_FAILURES = MissingObject, BrokenData, BucketRefused, BucketUnavailable


class NotFound(Exception):
    """No bucket has the content.  If the blob has an object, the argument says what is wrong."""


class BucketSearch:
    """A store that fails from the beginning is reported with `notify(text)`, and is not asked
    again.  One that stops answering later has an outage, which ends the restore.

    A refusal proves no loss, except in the stores that the operator has `given_up`: those are
    bucket names with prefixes."""

    def __init__(self, locations: ReferencedBlobs, notify: Callable[[str], None],
                 given_up: Container[tuple[str, str]] = ()) -> None:
        self._locations = locations
        self._notify = notify
        self._given_up = given_up
        self._refusals: list[str] = []
        self._faults: dict[bytes, str | None] = {}      # of each store, by bucket id

    def read(self, reference: Reference, size: int) -> Iterator[bytes]:
        """Yield the verified bytes of an object.  Raises one of READ_FAILURES."""
        yield from read_object(self._locations.client(reference.bucket), reference, size)
        self._faults.setdefault(reference.bucket, None)

    def find(self, blob: IndexedBlob) -> ReadContent:
        """Return a reader of the blob's object, or else of any other with its content.  Raises
        NotFound, or BackupError during an outage or after a refusal."""
        faults = []
        if blob.reference:
            if not (fault := self.fault(blob)):
                return partial(self.read, blob.reference, blob.size)
            faults.append(fault)
        for reference in self._others(blob):
            if not self.fault(blob._replace(reference=reference)):
                return partial(self.read, reference, blob.size)
        if self._refusals:
            raise BackupError('cannot restore blob %#x of transaction %#018x: %s'
                              % (blob.oid, blob.tid, self._refusals[0]))
        raise NotFound(*faults)

    def fault(self, blob: IndexedBlob) -> str | None:
        """Read the blob's object, and return what is wrong with it."""
        assert blob.reference
        bucket = blob.reference.bucket
        fault = None
        for _ in range(TRIES):          # it may have been damaged only on the way
            if not self._is_there(bucket):
                return self._faults[bucket]
            try:
                deque(self.read(blob.reference, blob.size), 0)
                return None
            except MissingObject as error:
                return '%s. %s' % (error, MOVED)
            except BrokenData as error:
                fault = str(error)
            except OF_STORE as error:
                self._rule_out_outage(bucket)
                self._note_refusal(bucket, error)
                fault = str(error)
        return fault

    def _others(self, blob: IndexedBlob) -> Iterator[Reference]:
        """Yield the copies that moves of blobs and earlier restores have left."""
        for bucket in filter(self._is_there, self._locations.all()):
            client = self._locations.client(bucket)
            try:
                keys = [listed.key for listed in client.list(keys_of(blob.digest))]
            except OF_STORE as error:
                self._rule_out_outage(bucket)
                self._note_refusal(bucket, error)
                continue
            for key in keys:
                if (reference := reference_of(client.bucket, key)) and reference != blob.reference:
                    yield reference

    def _is_there(self, bucket: bytes) -> bool:
        if bucket not in self._faults:
            self._faults[bucket] = self._fault_of_store(bucket)
        return self._faults[bucket] is None

    def _fault_of_store(self, bucket: bytes) -> str | None:
        name = self._locations.name(bucket)
        if bucket in self._locations.forgotten():
            return '%s was declared gone for good' % name
        if not (error := self._probe(bucket)):
            return None
        if not self._note_refusal(bucket, error):
            self._notify('%s cannot be read, so blobs that are only there count as lost: %s. If the'
                         ' store is not gone for good, restore again once it can be read. %s'
                         % (name, error, MOVED))
        return '%s cannot be read' % name

    def _note_refusal(self, id: bytes, error: Exception) -> bool:
        """Return whether this error keeps blobs from counting as lost."""
        bucket = self._locations.all().get(id)
        if not bucket or (bucket.name, bucket.prefix) in self._given_up or _may_be_loss(error):
            return False
        self._refusals.append(
            'a store that may have it is inaccessible: %s. Only if you have lost access for good,'
            ' add --lost-blobs --lost-store %s' % (error, url_of(bucket)))
        return True

    def _rule_out_outage(self, bucket: bytes) -> None:
        if error := self._probe(bucket):
            raise BackupError(
                'the restore is incomplete, because a store has stopped answering: %s. To resume,'
                ' run the same command once it is back. If it is gone for good, use --lost-blobs'
                % error)

    def _probe(self, bucket: bytes) -> Exception | None:
        try:
            with suppress(MissingObject):
                self._locations.client(bucket).get(OWNER)
        except OF_STORE as error:
            return error
        return None


def _may_be_loss(error: Exception) -> bool:
    """Return False if the credentials or settings of this process can be the cause."""
    if isinstance(error, Refused):
        return error.status == 404 or error.code == 'InvalidObjectState'
    return isinstance(error, BucketUnavailable) and not isinstance(error, Expired)
