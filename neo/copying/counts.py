"""The counts that end a migration.  Each side is counted from what was read of it."""
from ..history.records import Past
from .oid_sets import OidSet


class Counts:
    """A blob counts once for each of its revisions, because each has a file."""

    def __init__(self) -> None:
        self.transactions = self.blobs = self.blob_bytes = 0
        self._oids = OidSet()
        self._last = 0

    def add(self, past: Past) -> Past:
        """Count a transaction, unless it is being read again, and return it."""
        if past.tid > self._last:
            self._last = past.tid
            self.transactions += 1
            self._oids.update([oid for oid, data, _ in past.revisions if data is not None])
            for blob in past.blobs.values():
                self.blobs += 1
                self.blob_bytes += blob.size
        return past

    @property
    def objects(self) -> int:
        return len(self._oids)

    def __str__(self) -> str:
        return 'transactions %d, objects %d, blobs %d, bytes in blobs %d' % (
            self.transactions, self.objects, self.blobs, self.blob_bytes)
