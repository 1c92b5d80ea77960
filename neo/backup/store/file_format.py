"""One file of a backup: a header, frames and a summary (docs/design/backup-format.md).  These are
the records and constants that file_writer.py and file_reader.py share."""
import re
import struct
from typing import NamedTuple

import msgpack

from ...bucket.names import Reference
from ...client.blobs import record as blob_record
from ...cluster.table.facts import Facts
from ...protocol.checksum import checksum
from ...protocol.limits import MiB
from ...protocol.types import Encoding
from .checksums_and_encryption import TAG
from .entries import LOST, STORED_BLOB, Entry

MAGIC = b'NEO backup\n'
FORMAT = 3
HEADER = struct.Struct('>11sB?32s16s')  # magic, version, encrypted, salt, key check; a checksum
START = HEADER.size + TAG               # where frames begin
LENGTH = struct.Struct('>I')
FRAME = MiB                     # bytes of entries in a frame
SUMMARY = (1 << 64) - 1         # the frame number of the summary
INDEX, ZSTD = b'\2', b'\3'      # the first byte of a frame
NAME = re.compile(r'(\d{4,})-(\d{4,})-([0-9a-f]{16})-([0-9a-f]{16})(?:\.r([1-9]\d*))?\.neobackup')
DISCARDED = 0                   # replaces the number of a full backup: see Extent
EXTENT = re.compile(r'0000-(\d{4,})-(\d{4,})-([0-9a-f]{16})\.extent')


class Name(NamedTuple):
    """The file has the transactions above `after`, up to `last`."""
    copy: int                   # the first branch of its full backup
    branch: int
    after: int
    last: int
    rewrite: int = 0            # above 0, it replaces files with a lower number: consolidation.py

    def __str__(self) -> str:
        return '%04d-%04d-%016x-%016x%s.neobackup' % (
            *self[:4], '.r%d' % self.rewrite if self.rewrite else '')

    @classmethod
    def parse(cls, text: str) -> 'Name | None':
        found = NAME.fullmatch(text)
        return found and cls(int(found[1]), int(found[2]), int(found[3], 16), int(found[4], 16),
                             int(found[5] or 0))


class Extent(NamedTuple):
    """The name of an empty file: this branch has reached `last`.  It sorts before all other files,
    so a copy of the directory that was cut short has it.  With the copy DISCARDED, the branch was
    removed at that point."""
    copy: int
    branch: int
    last: int

    def __str__(self) -> str:
        return '0000-%04d-%04d-%016x.extent' % self

    @classmethod
    def parse(cls, text: str) -> 'Extent | None':
        found = EXTENT.fullmatch(text)
        return found and cls(int(found[1]), int(found[2]), int(found[3], 16))


class Hole(NamedTuple):
    """The points in time with start <= tid < stop cannot be restored."""
    start: int
    stop: int
    packed: bool                # otherwise a truncation caused the hole


LOST_METADATA, LOST_RECORD, LOST_BLOB, LOST_CHUNKS = range(4)


class Loss(NamedTuple):
    """What no storage had intact, so that the operator has let the backup do without it."""
    tid: int
    kind: int
    oid: int = 0                # of a record or a blob

    def __str__(self) -> str:
        names = {LOST_METADATA: 'the metadata', LOST_RECORD: 'object %#x' % self.oid,
                 LOST_BLOB: 'blob %#x' % self.oid}
        return '%s of transaction %#018x' % (names.get(self.kind, 'some blob data'), self.tid)

    @property
    def is_revision(self) -> bool:
        return self.kind in (LOST_RECORD, LOST_BLOB)


class Omitted(NamedTuple):
    """What a rewritten file lacks, compared with the files that were read from the cluster."""
    records: tuple[tuple[int, int], ...] = ()   # each survey that has omitted any, and how many
    survey: int = 0             # the number of the survey by which it was written
    before: int = 0             # earlier surveys must have omitted so many from earlier files
    done: int = 0               # it has ended the consolidation up to this tid


class Erasure(NamedTuple):
    """A consolidation that leaves nothing of what packs have removed: retention/deadline.py."""
    number: int
    time: float                 # it covers the packs up to then, which had these Facts:
    packed: int = 0
    collected: int = 0
    pruned: int = 0
    is_finished: bool = False   # only in its last file
    omitted: int = 0            # records that the chain lacked when it was finished


class Summary(NamedTuple):
    name: Name
    cluster: str
    cluster_id: bytes
    history: bytes
    parent: int                 # the branch that covers everything up to `fork`; 0: none
    fork: int
    first: int                  # tid of its first transaction; 0: it has none
    transactions: int
    blobs: int
    holes: tuple[Hole, ...]
    packed: int                 # up to where the cluster was packed
    complete: bool              # `last` was the last transaction at `time`, and can be restored
    began: float                # `time` of the first file that was merged into it
    time: float
    level: int                  # how often it was merged
    facts: Facts | None = None  # of the cluster after the file was read; None: unknown
    pruned: int = 0             # how far the cluster itself had pruned when this branch began
    omitted: Omitted = Omitted()
    losses: tuple[Loss, ...] = ()
    format: int = FORMAT        # from the header: `Writer.finish` ignores it
    incomplete_after: int | None = None     # later points of the branch have only part of the data
    diverged: bool = False      # its branch began during a fork: see sides.py
    follows: tuple[int, ...] = ()       # the last branches of its side before its own: sides.py
    hosts: tuple[str, ...] = ()         # the one that has made the backup, and then the masters
    erasure: Erasure | None = None          # the last one that has rewritten any part of it
    unconfirmed: bool = False   # a clone may have begun its branch: see Directory.unconfirmed


class IndexedBlob(NamedTuple):
    """A blob in the index of a file."""
    tid: int
    oid: int
    checksum: bytes             # BLAKE2b of its record, whichever checksum that has itself
    size: int
    digest: bytes
    included: bool              # it has a content file; otherwise it is only referenced
    reference: Reference | None     # its object, if the cluster has it in a bucket
    lost: bool = False          # that object could not be included


def indexed_blob(tid: int, entry: Entry) -> IndexedBlob:
    kind, oid, encoding, _, data, _, size, digest = entry
    reference = blob_record.parse(data).reference if encoding == Encoding.BLOB else None
    return IndexedBlob(tid, oid, checksum(data), size, digest, kind == STORED_BLOB, reference,
                       kind == LOST)


def index_of(frame: bytes) -> list[IndexedBlob]:
    return [IndexedBlob._make((*row[:6], row[6] and Reference(*row[6]), any(row[7:8])))
            for row in msgpack.unpackb(frame[1:])]
