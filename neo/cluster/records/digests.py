"""The digest of a part of the history: a sum, so that neither order nor partitioning matters
(docs/design/restore-copying.md, "Into a cluster")."""
from collections.abc import Iterable
from typing import Any

import msgpack

from ...protocol.checksum import checksum

MODULUS = 1 << 128


def of_records(records: Iterable[tuple[Any, ...]]) -> int:
    """Return the digest of StoredRecords.  The checksum stands for the data.  An undo counts only
    by its back-pointer, because its target may be encoded otherwise than where it was read."""
    return _sum([(oid, tid, data is None, encoding, expected) if data_tid is None else
                 (oid, tid, data is None, data_tid)
                 for oid, tid, encoding, expected, data, data_tid in records])


def of_metadata(transactions: Iterable[tuple[Any, ...]]) -> int:
    """Return the digest of StoredMetadata, without the ttids: each cluster has its own."""
    return _sum([(tid, *rest) for tid, _, *rest in transactions])


def _sum(items: list[Any]) -> int:
    return sum(map(int.from_bytes, map(checksum, map(msgpack.Packer().pack, items)))) % MODULUS
