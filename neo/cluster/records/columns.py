"""Arrays of integers in a compact form that is fast to produce, and the same on every machine.

All the lowest bytes come first, then all the second ones, and so on.  Neighboring oids and tids
differ in few bytes, so most of these planes compress to almost nothing.
"""
import sys
import zlib
from array import array
from collections.abc import Iterable, Sequence

COUNT = 4                       # bytes for the length of a column


def _planes(column: 'array[int]') -> range:
    size = column.itemsize
    return range(size) if sys.byteorder == 'little' else range(size - 1, -1, -1)


def compress(columns: Iterable['array[int]']) -> bytes:
    parts = []
    for column in columns:
        raw = column.tobytes()
        parts += [len(column).to_bytes(COUNT, 'little'),
                  *[raw[plane::column.itemsize] for plane in _planes(column)]]
    return zlib.compress(b''.join(parts), 1)


def decompress(data: bytes, types: Sequence[str], limit: int) -> list['array[int]']:
    """Return a column for each typecode; raise ValueError if the data is invalid, or expands to
    more than `limit` bytes."""
    expander = zlib.decompressobj()
    try:
        raw = expander.decompress(data, limit + 1)
    except zlib.error as error:
        raise ValueError(str(error)) from error
    columns, at = [], 0
    for typecode in types:
        column = array(typecode)
        count, size = int.from_bytes(raw[at:at + COUNT], 'little'), column.itemsize
        at += COUNT
        if at + count * size > len(raw):
            raise ValueError('a column is incomplete')
        joined = bytearray(count * size)
        for plane in _planes(column):
            joined[plane::size] = raw[at:at + count]
            at += count
        column.frombytes(joined)
        columns.append(column)
    if at != len(raw) or at > limit or not expander.eof:
        raise ValueError('the columns have the wrong length')
    return columns
