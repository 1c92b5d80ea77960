"""What undo has to know of the revisions that `neoctl blobs move` writes."""
from hashlib import sha256
from typing import Any

from ZODB.POSException import POSKeyError

from ...protocol.types import StoredMetadata
from ..commit.undo import Undo
from .record import oids_of

USER, DESCRIPTION = b'neoctl', b'neoctl blobs move'


def is_move(metadata: StoredMetadata) -> bool:
    return (metadata.user, metadata.description) == (USER, DESCRIPTION)


def have_same_content(reads: Any, undo: Undo, oid: int, current: int) -> bool:
    """Return whether this revision of a blob equals the undone one, wherever each is stored."""
    tids = current, undo.tid
    try:
        blobs = [reads.blob(oid, tid) for tid in tids]
    except POSKeyError:
        return False
    if len({blob.size for blob in blobs}) > 1:
        return False
    digests = set()
    for blob, tid in zip(blobs, tids):
        digest = sha256()
        for data in reads.chunks(undo.commit.session, oids_of(blob), tid):
            digest.update(data)
            undo.keep_alive()
        digests.add(digest.digest() if blob.reference is None else blob.reference.digest)
    return len(digests) == 1
