"""What is stored of an object that is a blob: where the chunks with its bytes are, and its pickle.

docs/design/client.md says why it is so.
"""
from collections import namedtuple
from itertools import chain, starmap

import msgpack

from ...bucket.names import Reference
from ...protocol.checksum import checksum, record_checksum
from ...protocol.limits import BLOB_CHUNKS
from ...protocol.types import CHUNKS, Encoding
from ..exception import BrokenData, NEOStorageError

FORMAT, IN_BUCKET = 1, 2        # the first field of a record
PICKLES = Encoding.PLAIN, Encoding.ZLIB, Encoding.ZSTD

# `size` and `chunk_size` are bytes: each chunk has as many, but for the last one.  `runs` are
# (oid, number) of chunks whose oids follow one another, in the order of the blob.  `encoding` and
# `data` are those of the pickle.
# A blob in a bucket has a `reference`, and no chunks.
Blob = namedtuple('Blob', 'size chunk_size runs encoding data reference', defaults=(None,))


def wrap(record, size, chunk_size, oids):
    """The Record of a blob, from that of its pickle and the oids of its chunks."""
    if len(oids) > BLOB_CHUNKS:
        raise NEOStorageError('a blob of %d bytes cannot be stored: the limit is %d'
                              % (size, BLOB_CHUNKS * chunk_size))
    stored = msgpack.packb((FORMAT, size, chunk_size, _runs(oids), record.encoding, record.data))
    return record._replace(encoding=Encoding.BLOB, checksum=record_checksum(stored), data=stored)


def wrap_reference(record, size, reference):
    """Return the Record of a blob in a bucket, from that of its pickle.  Its checksum is the same
    in every release, because restores build this record again."""
    stored = msgpack.packb((IN_BUCKET, size, *reference, record.encoding, record.data))
    return record._replace(encoding=Encoding.BLOB, checksum=checksum(stored), data=stored)


def _runs(oids):
    runs = []
    for oid in oids:
        if runs and oid == sum(runs[-1]):
            runs[-1][1] += 1
        else:
            runs.append([oid, 1])
    return runs


def parse(stored):
    """The Blob of the stored bytes; BrokenData if they are none, or of a later version."""
    try:
        format, *fields = msgpack.unpackb(stored)
        if format == FORMAT:
            size, chunk_size, runs, encoding, data = fields
            return _checked(Blob(size, chunk_size, runs, encoding, data))
        if format == IN_BUCKET:
            size, *reference, encoding, data = fields
            return _checked(Blob(size, 1, (), encoding, data, Reference(*reference).checked()))
    except (TypeError, ValueError) as error:
        raise BrokenData('the blob record is corrupt: %s' % error)
    raise BrokenData('a blob was written by a later version of NEO (format %r): upgrade this'
                     ' client' % (format,))


def _checked(blob):
    """TypeError or ValueError if any field is not what `wrap` writes."""
    size, chunk_size, runs, encoding, data, _ = blob
    if not (0 <= size and 0 < chunk_size and encoding in PICKLES and type(data) is bytes
            and all([CHUNKS <= first and 0 < count for first, count in runs])
            and sum([count for _, count in runs]) <= min(size, BLOB_CHUNKS)):
        raise ValueError('its fields are inconsistent')
    return blob


def chunks_of(stored):
    """The oids of the chunks of a blob, in its order, from the stored bytes of a record whose
    encoding is BLOB: it refers to these beside what its pickle does."""
    return oids_of(parse(stored))


def oids_of(blob):
    """The same for a Blob."""
    return chain.from_iterable(starmap(lambda first, count: range(first, first + count), blob.runs))
