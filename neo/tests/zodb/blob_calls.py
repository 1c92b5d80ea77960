"""What the tests of blobs have in common."""
import os
from pathlib import Path
from typing import Any

import ZODB
from ZODB.blob import Blob
from ZODB.Connection import TransactionMetaData

from ...protocol.limits import BLOB_CHUNK

LARGE = os.urandom(BLOB_CHUNK * 5 // 2)


def commit(storage: Any, **blobs: bytes) -> dict[str, tuple[bytes, bytes]]:
    """Store the blobs in the root, and return `{name: (oid, serial)}`."""
    db = ZODB.DB(storage)
    with db.transaction() as connection:
        connection.root().update({name: Blob(data) for name, data in blobs.items()})
    with db.transaction() as connection:
        found = {name: connection.root()[name] for name in blobs}
        for blob in found.values():
            blob._p_activate()
        return {name: (blob._p_oid, blob._p_serial) for name, blob in found.items()}


def restore_blob(storage: Any, oid: bytes, tid: bytes, record: bytes, content: bytes) -> None:
    """Commit a revision of a blob with this tid."""
    path, metadata = Path(storage.temporaryDirectory(), 'restored'), TransactionMetaData()
    path.write_bytes(content)
    storage.tpc_begin(metadata, tid)
    storage.restoreBlob(oid, tid, record, str(path), None, metadata)
    storage.tpc_vote(metadata)
    storage.tpc_finish(metadata, lambda tid: None)


def read(storage: Any, place: tuple[bytes, bytes]) -> Any:
    with storage.openCommittedBlobFile(*place) as file:
        return file.read()


def corrupt(path: Path, offset: int = -1) -> None:
    """Change one bit of a file, in place."""
    data = bytearray(path.read_bytes())
    data[offset] ^= 1
    path.chmod(0o600)
    path.write_bytes(data)


def files(folder: str | Path) -> list[Path]:
    return [path for path in Path(folder).rglob('*.blob')]
