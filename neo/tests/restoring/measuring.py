"""Backups of a given shape, and the disk space that their restores really take."""
import io
import os
import random
import threading
from collections.abc import Callable, Iterator
from contextlib import contextmanager, suppress
from pathlib import Path
from typing import NamedTuple

from ...backup.verifying.referenced import ReferencedBlobs
from ...backup.store.directory import Directory
from ...backup.store.entries import CHUNK, METADATA, STORED, STORED_BLOB, Entry
from ...cli.progress import Progress
from ...client.blobs import record as blob_record
from ...copying.backup.blob_search import BlobSearch
from ...copying.backup.bucket_search import BucketSearch
from ...copying.backup.verification import Size, Verification
from ...protocol.checksum import record_checksum
from ...protocol.limits import BLOB_CHUNK
from ...protocol.types import CHUNKS, Encoding, Record
from ..backup.handmade import add, summary

FIRST = 0x03f0_0000_0000_0000   # a tid of 2023: small numbers would take less space
STEP = 1 << 24


class Shape(NamedTuple):
    length: Callable[[random.Random], float]    # of the next record
    records: int = 20                           # per transaction
    blobs: bool = False                         # the lengths are those of blobs


def typical(rnd: random.Random) -> float:
    """Most records have a few hundred bytes, and one in thirty has more than 4 kB."""
    return rnd.lognormvariate(6, 1.25)


def write_backup(path: Path, shape: Shape, total: int, first: int = FIRST) -> Size:
    """Write a backup of about `total` bytes.  Two of three records are revisions of earlier
    objects."""
    rnd = random.Random(0)
    entries: list[Entry] = []
    objects = transactions = chunks = blobs = 0
    tid = first
    while total > 0:
        tid += STEP
        transactions += 1
        oids = set()
        while len(oids) < shape.records:
            if not objects or rnd.random() < 1 / 3:
                oids.add(objects)
                objects += 1
            else:
                oids.add(rnd.randrange(objects))
        own: list[Entry] = []
        for oid in sorted(oids):
            data = rnd.randbytes(int(shape.length(rnd)) + 1)
            total -= len(data) + 100
            if shape.blobs:
                count = -(-len(data) // BLOB_CHUNK)
                pickle = Record(oid, None, tid, Encoding.PLAIN, b'', b'a blob', None)
                record = blob_record.wrap(pickle, len(data), BLOB_CHUNK,
                                          range(CHUNKS + chunks, CHUNKS + chunks + count))
                chunks += count
                blobs += 1
                own.append((STORED_BLOB, oid, int(record.encoding), record.checksum, record.data,
                            None, len(data), None))
                own.append((CHUNK, data))
            else:
                own.append((STORED, oid, int(Encoding.PLAIN), record_checksum(data), data, None))
        entries.append((METADATA, tid, tid, ' ', b'anna', b'/site/page/edit', b'', tuple(oids)))
        entries += own
    file = summary(0, tid, first=first + STEP, transactions=transactions, blobs=blobs, format=3,
                   cluster_id=bytes(16), history=bytes(16))
    path.mkdir()
    with Directory(str(path)).writing() as directory:
        add(directory, file, entries)
        return verification_of(directory).verify(directory.branches[0], tid, 'verifying')


def verification_of(directory: Directory) -> Verification:
    buckets = BucketSearch(ReferencedBlobs(directory, []), print)
    blobs = BlobSearch(directory, buckets, may_lack=False)
    return Verification(directory, blobs, Progress(io.StringIO()), print)


def occupied(directory: Path) -> int:
    """Return the bytes of the files in a directory, except for reserves and the server's logs."""
    total = 0
    for parent, _, names in os.walk(directory):
        for name in names:
            if 'reserve' not in name and 'log' not in name:
                with suppress(FileNotFoundError):
                    total += os.stat(os.path.join(parent, name)).st_blocks * 512
    return total


@contextmanager
def watching(measure: Callable[[], int]) -> Iterator[list[int]]:
    """Yield a list that receives the results of `measure`, many times per second."""
    samples = [measure()]
    done = threading.Event()

    def watch() -> None:
        while not done.wait(.01):
            samples.append(measure())

    thread = threading.Thread(target=watch)
    thread.start()
    try:
        yield samples
    finally:
        done.set()
        thread.join()
        samples.append(measure())
