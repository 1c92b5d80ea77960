"""Small records by columns, which are replicated with little Python code per record."""
from collections.abc import Iterable, Sequence
from io import BytesIO
from itertools import chain, repeat
from typing import Any

from ...protocol.checksum import NO_DATA
from ...protocol.types import Columns, StoredRecord
from .interface import SMALL

SUM = len(NO_DATA)              # bytes
WIDTH = len(StoredRecord._fields)


def split(records: Sequence[StoredRecord]) -> tuple[tuple[StoredRecord, ...], Columns | None]:
    """Return the records that are large, deletions or undos, and the columns of the others."""
    small: list[StoredRecord] = []
    others: list[StoredRecord] = []
    for record in records:
        data = record.data
        if data is None or record.data_tid is not None or len(data) > SMALL:
            others.append(record)
        else:
            small.append(record)
    if not small:
        return tuple(others), None
    fields: list[Any] = list(chain.from_iterable(small))
    oids, tids, encodings, sums, values, _ = [fields[place::WIDTH] for place in range(WIDTH)]
    return tuple(others), Columns(tuple(oids), tuple(tids), tuple(encodings), b''.join(sums),
                                  tuple(map(len, values)), b''.join(values))


def merge(records: Sequence[StoredRecord], columns: Columns | None) -> Sequence[StoredRecord]:
    """Return all records by (tid, oid), as they were before `split`."""
    if columns is None:
        return records
    oids, tids, encodings, sums, sizes, data = columns
    small = map(StoredRecord, oids, tids, encodings, cut_sums(sums), cut(data, sizes), repeat(None))
    return sorted([*records, *small], key=lambda record: (record.tid, record.oid))


def is_well_formed(columns: Columns) -> bool:
    oids, tids, encodings, sums, sizes, data = columns
    return (0 < len(oids) == len(tids) == len(encodings) == len(sizes)
            and len(sums) == SUM * len(oids) and max(sizes) <= SMALL and sum(sizes) == len(data))


def cut(data: bytes, sizes: Iterable[int]) -> list[bytes]:
    return list(map(BytesIO(data).read, sizes))


def cut_sums(sums: bytes) -> list[bytes]:
    return cut(sums, repeat(SUM, len(sums) // SUM))
