"""The digest of a part of the history: a sum, so that neither order nor partitioning matters
(docs/design/restore-copying.md, "Into a cluster")."""
from collections.abc import Iterable
from typing import Any

import msgpack
from xxhash import xxh3_128_intdigest

from ...protocol.checksum import checksum

MODULUS = 1 << 128


def of_records(records: Iterable[tuple[Any, ...]], uses_xxh3: bool) -> int:
    """Return the digest of StoredRecords.  The checksum stands for the data.  An undo counts only
    by its back-pointer, because its target may be encoded otherwise than where it was read."""
    return _sum([(oid, tid, data is None, encoding, expected) if data_tid is None else
                 (oid, tid, data is None, data_tid)
                 for oid, tid, encoding, expected, data, data_tid in records], uses_xxh3)


def of_metadata(transactions: Iterable[tuple[Any, ...]], uses_xxh3: bool) -> int:
    """Return the digest of StoredMetadata, without the ttids: each cluster has its own."""
    return _sum([(tid, *rest) for tid, _, *rest in transactions], uses_xxh3)


def _sum(items: list[Any], uses_xxh3: bool) -> int:
    packed = map(msgpack.Packer().pack, items)
    if uses_xxh3:
        return sum(map(xxh3_128_intdigest, packed)) % MODULUS
    return sum(map(int.from_bytes, map(checksum, packed))) % MODULUS
