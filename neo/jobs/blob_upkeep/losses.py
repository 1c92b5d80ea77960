"""Counting the blobs that are lost with a prefix."""
from collections.abc import Callable
from typing import NamedTuple

from ...client.internals import Internals
from . import references

NAMED = 100                     # oids


class Loss(NamedTuple):
    """`blobs` and `bytes` count current revisions, and `oids` names the first of them."""
    blobs: int = 0
    bytes: int = 0
    older_revisions: int = 0
    oids: tuple[int, ...] = ()


def loss_of(cluster: Internals, bucket: bytes, progress: Callable[[str, int], None]) -> Loss:
    """Return what the cluster has in the bucket with this id.  The store is not contacted."""
    revisions = blobs = size = 0
    oids: list[int] = []
    for number, revision in enumerate(references.scan(cluster)):
        progress('revisions read', number)
        revisions += revision.place == bucket
    if not revisions:
        return Loss()
    for number, blob in enumerate(references.current(cluster)):
        progress('current blobs read', number)
        if blob.place == bucket:
            blobs, size = blobs + 1, size + blob.size
            if len(oids) < NAMED:
                oids.append(blob.oid)
    return Loss(blobs, size, max(0, revisions - blobs), tuple(oids))
