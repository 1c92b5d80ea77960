"""Locating and verifying the blobs that a directory only references, or has recorded as lost."""
import sqlite3
from collections.abc import Callable, Iterable, Iterator
from contextlib import closing, suppress
from functools import partial
from threading import Lock

from ...bucket.names import Reference
from ...bucket.prefix import BucketClient
from ...bucket.tasks import Scope, in_order
from ...cli.progress import MB, Progress
from ...client.exception import (BrokenData, BucketForgotten, BucketRefused, BucketUnavailable,
                                 MissingObject)
from ...cluster.formatting import count
from ...cluster.table.blob_settings import forgotten_buckets, location_of, url_of
from ...jobs.bucket_deletion import ownership, pins
from ...protocol.types import NO_BUCKETS, BlobSettings, Bucket
from ..source.downloads import read_object
from ..source.source import State
from ..store import flags
from ..store.branches import Branch
from ..store.directory import Directory
from ..store.errors import BackupError, Damaged
from ..store.file_format import IndexedBlob, Name
from .checking import leave_marks
from .losses import NAMED

PIN = '.pin'                    # suffix of an empty file that names a pin of the directory
MARK = 'forgotten-'             # and a bucket id; an empty file: blobs may be lost with that bucket
AT_ONCE = 4                     # objects that are verified
MOVED = 'If the bucket has moved, give its location with --blob-store'


def pin_names(directory: Directory) -> list[str]:
    return sorted(name.removesuffix(PIN) for name in directory.medium.names()
                  if name.endswith(PIN) and pins.NAME.fullmatch(name)
                  and flags.is_set(directory, name))


def _default_last(directory: Directory) -> list[Branch]:
    """Return the branches in the order in which their settings override each other."""
    return sorted(directory.branches, key=lambda branch: not branch.is_diverged)


def buckets_of(directory: Directory) -> dict[bytes, Bucket]:
    """Return the last location that the directory has recorded for each bucket, by its id."""
    return {bucket.id: bucket for branch in _default_last(directory) for file in branch.files
            if file.facts and file.facts.policies for bucket in file.facts.policies.blobs.buckets}


def references(directory: Directory, files: Iterable[Name]) -> Iterator[IndexedBlob]:
    """Yield the blobs that these files only reference.  Raises Damaged."""
    return (blob for name in files for blob in directory.blobs(name)
            if not (blob.included or blob.lost))


class ReferencedBlobs:
    """Finds each bucket at the location that the user has `given`, whatever the id of that, or else
    in the cluster's `state()`, or else where the directory has recorded it."""

    def __init__(self, directory: Directory, given: Iterable[Bucket] = (),
                 state: Callable[[], State | None] = lambda: None) -> None:
        self._directory, self._state = directory, state
        self._recorded = buckets_of(directory)
        self._given = dict(map(self._identified, given))
        self._clients: dict[bytes, BucketClient] = {}
        self._lock = Lock()

    def _identified(self, location: Bucket) -> tuple[bytes, Bucket]:
        with closing(BucketClient(location)) as client:
            owner = ownership.read(client)
        if owner is None or owner.bucket not in self._recorded:
            raise BackupError('%s is not a blob store of this backup. A copy of a prefix has to'
                              ' include its object `owner`' % location_of(location))
        return owner.bucket, location._replace(id=owner.bucket)

    def all(self) -> dict[bytes, Bucket]:
        """Return each bucket by its id."""
        state = self._state()
        known = (*state.forgotten, *state.buckets) if state else ()
        return {**self._recorded, **{bucket.id: bucket for bucket in known}, **self._given}

    def _last_settings(self) -> BlobSettings:
        recorded = [file.facts.policies.blobs for branch in _default_last(self._directory)
                    for file in branch.files if file.facts and file.facts.policies]
        return recorded[-1] if recorded else NO_BUCKETS

    def _dropped(self) -> set[bytes]:
        """Return the ids of the buckets that the cluster no longer lists, and so cannot forget."""
        return self._recorded.keys() - {bucket.id for bucket in self._last_settings().buckets}

    def forgotten(self) -> set[bytes]:
        """Return the ids of the buckets that were declared gone.  They are not contacted."""
        ids = {bucket.id for bucket in forgotten_buckets(self._last_settings())}
        ids |= {id for id in self._dropped() if flags.is_set(self._directory, MARK + id.hex())}
        if state := self._state():
            ids -= {bucket.id for bucket in state.buckets}
            ids |= {bucket.id for bucket in state.forgotten}
        return ids - self._given.keys()

    def name(self, id: bytes) -> str:
        bucket = self.all().get(id)
        return location_of(bucket) if bucket else 'bucket ' + id.hex()

    def client(self, id: bytes) -> BucketClient:
        with self._lock:
            if id not in self._clients:
                bucket = self.all().get(id)
                if bucket is None:
                    raise BucketRefused('the backup does not say where bucket %s is' % id.hex())
                if id in self.forgotten():
                    raise BucketForgotten('%s was declared gone for good' % location_of(bucket))
                self._clients[id] = BucketClient(bucket)
                self._clients[id].prepare()
            return self._clients[id]

    def close(self) -> None:
        for client in self._clients.values():
            client.close()

    def _all(self, lost: bool = False) -> Iterator[IndexedBlob]:
        """Yield the referenced or else the `lost` blobs of the files in use.  Damaged files are
        reported elsewhere."""
        forgotten, contents = self.forgotten(), self._directory.contents
        accepted = contents.lost.read()
        for branch in self._directory.branches if self._recorded or accepted else ():
            for file in branch.files:
                with suppress(Damaged):
                    for blob in self._directory.blobs(file.name) if file.blobs else ():
                        is_gone = blob.reference is not None and blob.reference.bucket in forgotten
                        if accepted and contents.name(blob.digest) in accepted:
                            is_wanted = lost
                        else:
                            is_wanted = not blob.included and (blob.lost or is_gone) == lost
                        if is_wanted:
                            yield blob

    def lines(self) -> Iterator[str]:
        """Yield what `--list` says about each bucket and about lost blobs.  This contacts none."""
        totals: dict[bytes, tuple[int, int]] = {}
        for blob in self._all():
            assert blob.reference
            number, size = totals.get(blob.reference.bucket, (0, 0))
            totals[blob.reference.bucket] = number + 1, size + blob.size
        for id, (number, size) in totals.items():
            bucket = self._given.get(id) or self._recorded.get(id)
            yield 'only referenced: %s, %.1f MB, in %s' % (
                count(number, 'blob revision'), size / MB,
                location_of(bucket) if bucket else 'bucket ' + id.hex())
        lost = sorted({(blob.tid, blob.oid) for blob in self._all(lost=True)
                       if not self._directory.contents.is_usable(blob.digest, blob.size)})
        for tid, oid in lost[:NAMED]:
            yield 'without its file: blob %#x of transaction %#018x' % (oid, tid)
        if lost:
            yield 'lost: %s. A restore needs --lost-blobs, unless the bucket was repaired' % count(
                len(lost), 'blob revision')

    def check(self, progress: Progress) -> list[str]:
        """Download each object once, and return the problems."""
        problems, failed, position = list[str](), 0, 0
        corrupt = set[str]()
        with closing(sqlite3.connect('')) as objects:       # in a temporary file
            objects.execute('CREATE TABLE object (bucket, digest, generation, size, oid, tid,'
                            ' PRIMARY KEY (digest, generation, bucket)) WITHOUT ROWID')
            objects.executemany('INSERT OR IGNORE INTO object VALUES (?, ?, ?, ?, ?, ?)', (
                (*blob.reference, blob.size, blob.oid, blob.tid)
                for blob in self._all() if blob.reference))
            sizes = dict(objects.execute('SELECT bucket, SUM(size) FROM object GROUP BY bucket'))
            if not sizes:
                return []
            progress.start('checking referenced blobs', 0, sum(sizes.values()), True)
            for size, problem in in_order(partial(self._verify, corrupt),
                                          objects.execute('SELECT * FROM object'), AT_ONCE):
                position, failed = position + size, failed + bool(problem)
                progress.update(position, 0)
                if problem and failed <= NAMED:
                    problems.append(problem)
        progress.clear()
        if failed > NAMED:
            problems.append('%d referenced blobs are missing or corrupt in all' % failed)
        problems += leave_marks(self._directory, corrupt)
        for client in map(self.client, sizes):
            if not any(pins.read(client, name) for name in pin_names(self._directory)):
                problems.append('the backup has no pin in %s, so its blobs may be deleted there.'
                                ' The next backup pins it again' % url_of(client.bucket))
        return problems

    def _verify(self, corrupt: set[str], row: tuple[bytes, bytes, int, int, int, int],
                scope: Scope) -> tuple[int, str | None]:
        reference, (size, oid, tid) = Reference(*row[:3]), row[3:]
        contents = self._directory.contents
        try:
            for _ in read_object(self.client(reference.bucket), reference, size):
                scope.check()
        except (BucketRefused, BucketUnavailable) as error:
            if reference.bucket not in self._dropped():
                raise
            raise BackupError('%s. The cluster no longer uses that prefix: if it is gone for good,'
                              ' run a backup with --lost-blobs' % error) from error
        except (MissingObject, BrokenData) as error:
            if contents.is_intact(reference.digest, size):
                return size, None
            if isinstance(error, BrokenData) or contents.is_present(reference.digest, size):
                corrupt.add(contents.name(reference.digest))
            return size, 'transaction %#018x: blob %#x is only referenced, and %s%s' % (
                tid, oid, error, '. ' + MOVED if isinstance(error, MissingObject) else '')
        return size, None
