"""Backing up without a prefix that is gone for good, and completing the backup if it comes back
(docs/design/buckets.md, "Forgotten prefixes")."""
import time
from collections.abc import Callable, Generator, Iterable, Iterator
from contextlib import closing, suppress
from functools import partial
from threading import Event

from ...bucket.names import Reference
from ...client.blobs import record as blob_record
from ...cluster.formatting import count
from ...cluster.table.blob_settings import location_of
from ...protocol.types import Bucket
from ..source.downloads import Downloads, Vanished
from ..source.pauses import Cancelled
from ..source.source import BackupClient, State
from ..store import flags
from ..store.contents import Additions, Contents
from ..store.directory import Directory
from ..store.entries import LOST, REFERENCED, STORED_BLOB, Entry
from ..store.file_format import IndexedBlob
from ..store.tasks import in_thread
from ..store.workers import Workers
from ..verifying.inventory import Fingerprint, Seen
from ..verifying.referenced import MARK

RETRY = 6 * 3600.0              # seconds until --follow looks for missing objects again


class ForgottenBlobs:
    """The blobs of one new file that are in the forgotten `buckets`."""

    def __init__(self, buckets: Iterable[Bucket], additions: Additions) -> None:
        self._buckets, self._additions = {bucket.id: bucket for bucket in buckets}, additions
        self._lost = dict.fromkeys(self._buckets, 0)

    def resolved(self, entries: Iterator[Entry]) -> Iterator[Entry]:
        """Return the entries with these blobs included if the backup has their bytes, else LOST."""
        return map(self._resolve, entries) if self._buckets else entries

    def _resolve(self, entry: Entry) -> Entry:
        if entry[0] != REFERENCED:
            return entry
        blob = blob_record.parse(entry[4])
        if blob.reference.bucket not in self._buckets:
            return entry
        if self._additions.has(blob.reference.digest, blob.size):
            return STORED_BLOB, *entry[1:]
        self._lost[blob.reference.bucket] += 1
        return LOST, *entry[1:]

    def warnings(self) -> list[str]:
        return ['%s is forgotten: backed up %s without a file. See --list'
                % (location_of(self._buckets[id]), count(number, 'blob revision'))
                for id, number in self._lost.items() if number]


class Completion:
    """Fetches the LOST blobs of the buckets that are no longer forgotten.  No file is rewritten: a
    restore finds a content by its digest, and the sweep keeps it."""

    def __init__(self, directory: Directory, notify: Callable[[str], None]) -> None:
        self._directory, self._notify = directory, notify
        self._marked: set[bytes] = set()
        self._retry_at: dict[bytes, float] = {}

    def mark(self, state: State) -> None:
        """Call this before a file is written in that state."""
        for bucket in state.forgotten:
            if bucket.id not in self._marked:
                flags.change(self._directory, MARK + bucket.id.hex(), True)
                self._marked.add(bucket.id)
                self._retry_at.pop(bucket.id, None)

    def run(self, source: BackupClient, state: State) -> Iterator[None]:
        """This is a chore.  After Damaged or an error of a bucket, the next one continues."""
        for bucket in state.buckets:
            is_due = time.monotonic() >= self._retry_at.get(bucket.id, 0)
            if is_due and flags.is_set(self._directory, MARK + bucket.id.hex()):
                self._marked.discard(bucket.id)
                if not (yield from self._complete(source, bucket)):
                    self._retry_at[bucket.id] = time.monotonic() + RETRY
                elif bucket.id not in self._marked:     # else it was forgotten again
                    flags.change(self._directory, MARK + bucket.id.hex(), False)

    def _complete(self, source: BackupClient, bucket: Bucket) -> Generator[None, None, bool]:
        directory, contents, cancelled = self._directory, self._directory.contents, Event()
        wanted = missing = 0
        for name in [name for name, file in directory.intact.items() if file.blobs]:
            yield
            lost = [blob for blob in directory.blobs(name)
                    if blob.lost and blob.reference and blob.reference.bucket == bucket.id]
            blobs = [blob for blob in lost if not contents.is_usable(blob.digest, blob.size)]
            if blobs:
                wanted += len(blobs)
                missing += yield from in_thread(
                    partial(_fetch, contents, source, blobs, cancelled), cancelled.set)
            yield from _include(contents, lost)
        if wanted > missing:
            self._notify('%s is back: the backup has added the files of %d of %s' % (
                location_of(bucket), wanted - missing, count(wanted, 'lost blob revision')))
        return not missing


def _include(contents: Contents, lost: list[IndexedBlob]) -> Iterator[None]:
    """Have checks and repairs cover the contents that these blobs now have."""
    digests = {blob.digest for blob in lost if contents.is_usable(blob.digest, blob.size)}
    if digests:
        Seen(set(), Fingerprint(), {}).write(contents)  # its listing did not have them
    for digest in digests:
        contents.mark_fetched(digest)
        yield


def _fetch(contents: Contents, source: BackupClient, blobs: list[IndexedBlob],
           cancelled: Event) -> int:
    """Add the contents of these blobs, and return how many are missing or corrupt."""
    def check(tid: int) -> None:
        if cancelled.is_set():
            raise Cancelled
    workers, failures = Workers(contents.medium.is_remote), dict[Reference, int]()
    with closing(Additions(contents, workers)) as additions, closing(workers), closing(Downloads(
            additions, source.buckets.client, check, check, failures, True)) as downloads:
        for blob in blobs:
            assert blob.reference
            check(blob.tid)
            downloads.start(blob.tid, blob.oid, blob.reference, blob.size)
        with suppress(Vanished):
            downloads.finish()
        additions.publish()
    missing = {reference.digest for reference in failures}
    return sum(blob.digest in missing for blob in blobs)
