"""The comparison of buckets with the revisions that refer to them (docs/design/operators.md)."""
import sqlite3
from collections.abc import Callable, Iterable, Iterator
from contextlib import closing, suppress
from functools import partial
from itertools import islice
from typing import Any, NamedTuple

from ZODB.POSException import POSKeyError
from ZODB.utils import p64, u64

from ...bucket.names import BLOBS, Reference, reference_of
from ...bucket.prefix import BucketClient
from ...bucket.tasks import Scope, in_order
from ...client.Storage import Storage
from ...client.exception import (BrokenData, BucketRefused, BucketUnavailable, MissingObject,
                                 NEOStorageError)
from ...protocol.types import Bucket
from . import references

LISTED, REVISIONS = 100, 10     # faults that are described, and revisions of each
AT_ONCE = 8                     # objects that are read
MISSING, WRONG_SIZE, CORRUPT = 'missing', 'wrong size', 'corrupt'
SCHEMA = """
    CREATE TABLE needed (bucket, key, size, oid, tid, PRIMARY KEY (bucket, key, tid, oid))
        WITHOUT ROWID;
    CREATE TABLE listed (bucket, key, size, PRIMARY KEY (bucket, key)) WITHOUT ROWID"""


class Revision(NamedTuple):
    oid: int
    tid: int
    is_current: bool


class Fault(NamedTuple):
    url: str
    problem: str
    revisions: list[Revision]


class BucketCheck:
    """Checks these `buckets`, which may be at other locations than the cluster says.  The lists are
    in a temporary file.  `progress` is called with what is being done, and a number."""

    def __init__(self, storage: Storage, buckets: Iterable[Bucket],
                 progress: Callable[[str, int], None], reads_contents: bool = False) -> None:
        self._storage, self._buckets, self._progress = storage, buckets, progress
        self._cluster = storage.internals
        self._reads_contents = reads_contents
        self.objects = self.bytes = self.faults = 0
        self.listed: list[Fault] = []
        self.unchecked: dict[Bucket, str] = {}      # -> why
        self.others: set[bytes] = set()             # ids that revisions name besides `buckets`

    def run(self) -> 'BucketCheck':
        """List each bucket after the scan: an object is uploaded before its record is committed."""
        try:
            with closing(sqlite3.connect('')) as db:
                db.executescript(SCHEMA)
                db.executemany('INSERT OR IGNORE INTO needed VALUES (?, ?, ?, ?, ?)', (
                    (blob.place, blob.reference.key, blob.size, blob.oid, blob.tid)
                    for blob in self._counted('revisions read', references.scan(self._cluster))))
                self.others = {id for id, in db.execute('SELECT DISTINCT bucket FROM needed')}
                for bucket in self._buckets:
                    if bucket.id in self.others:
                        self.others.remove(bucket.id)
                        self._check(db, bucket)
        except sqlite3.Error as error:
            raise NEOStorageError('cannot write a temporary file in TMPDIR: %s' % error) from error
        return self

    def _counted(self, what: str, items: Iterable[Any]) -> Iterator[Any]:
        for number, item in enumerate(items):
            self._progress(what, number)
            yield item

    def _check(self, db: sqlite3.Connection, bucket: Bucket) -> None:
        try:
            client = self._cluster.blobs.buckets.client_of(bucket)
            db.executemany('INSERT OR REPLACE INTO listed VALUES (?, ?, ?)', (
                (bucket.id, entry.key, entry.size)
                for entry in self._counted('objects listed', client.list(BLOBS))))
            rows = db.execute(
                'SELECT key, max(needed.size), listed.size FROM needed LEFT JOIN listed'
                ' USING (bucket, key) WHERE bucket=? GROUP BY key', (bucket.id,))
            examine = partial(self._examine, client)
            for key, size, problem in self._counted('objects checked', (
                    in_order(examine, rows, AT_ONCE) if self._reads_contents else
                    map(examine, rows))):
                self.objects += 1
                self.bytes += size
                if problem:
                    self._confirm(client, key, problem, db.execute(
                        'SELECT oid, tid FROM needed WHERE bucket=? AND key=? ORDER BY tid DESC',
                        (bucket.id, key)))
        except (BucketRefused, BucketUnavailable) as error:
            self.unchecked[bucket] = str(error)

    def _examine(self, client: BucketClient, row: tuple[str, int, int | None],
                 scope: Scope | None = None) -> tuple[str, int, str | None]:
        key, size, found = row
        if found != size:
            found = client.size(key)
        problem = MISSING if found is None else WRONG_SIZE if found != size else None
        if self._reads_contents and not problem:
            reference = reference_of(client.bucket, key)
            assert reference and scope
            try:
                for _ in client.read(reference):
                    scope.check()
            except (BrokenData, MissingObject) as error:
                problem = CORRUPT if isinstance(error, BrokenData) else MISSING
        return key, size, problem

    def _confirm(self, client: BucketClient, key: str, problem: str,
                 revisions: Iterable[tuple[int, int]]) -> None:
        """Note a fault, unless a pack or a truncation has removed its revisions since the scan."""
        reference = reference_of(client.bucket, key)
        existing = (revision for revision in revisions if self._exists(reference, *revision))
        left = [*islice(existing, REVISIONS)]
        if left:
            self.faults += 1
            if len(self.listed) < LISTED:
                self.listed.append(Fault(client.url(key), problem, [
                    Revision(oid, tid, self._is_current(oid, tid)) for oid, tid in left]))

    def _exists(self, reference: Reference | None, oid: int, tid: int) -> bool:
        return any((blob.reference, blob.oid) == (reference, oid)
                   for blob in references.between(self._cluster, tid, tid + 1))

    def _is_current(self, oid: int, tid: int) -> bool:
        with suppress(POSKeyError):
            return bool(u64(self._storage.getTid(p64(oid))) == tid)
        return False
