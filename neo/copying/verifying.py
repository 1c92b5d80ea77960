"""Asking the storages what they hold, without transferring it."""
from collections.abc import Iterable
from typing import Any

from ..client.history.iteration import chunks
from ..cluster.records.digests import MODULUS
from .digests import DigestChunk, Existing


def digest_of(storage: Any, after: int, last: int) -> int:
    """Return the digest of the transactions above `after`, up to `last`.  One copy of each record
    is read and checked against its checksum.  Raises BrokenData."""
    def digest(metadata: bool) -> int:
        return sum(chunks(storage._access, lambda core, partitions, position: core.attempt(
            DigestChunk(metadata, partitions, position, last + 1)),
            storage._history.groups(), (after + 1, None)))

    return (digest(True) + digest(False)) % MODULUS


def existing(storage: Any, tid: int, oids: Iterable[int]) -> list[int]:
    """Return those of some thousand objects that exist after this transaction."""
    session, by_partition = storage._access.ready(), dict[int, list[int]]()
    for oid in oids:
        by_partition.setdefault(session.core.table.placement.of_oid(oid), []).append(oid)
    asked = [session.call(session.core.attempt, Existing(partition, tuple(own), tid + 1))
             for partition, own in by_partition.items()]
    return [oid for operation in asked for oid in session.wait(operation)]
