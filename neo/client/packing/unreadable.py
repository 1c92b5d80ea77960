"""Records whose references cannot be read.  They stop a collection only if something that is kept
refers to them (docs/design/history.md)."""
from typing import NamedTuple

from ..exception import BrokenData, NEOStorageError

ROOT = 0
MOST = 100_000                  # records that are remembered; more stop the collection
REASON = 120                    # characters
UNLINK = ('remove that reference in the application; collection resumes once the pack time is after'
          ' that change')
KEPT = 'all %s are kept: object %#x cannot be read, and may refer to them'
WITHOUT_GC = '`neoctl pack --no-gc` removes old revisions only'


class Unreadable(NamedTuple):
    oid: int
    tid: int
    reason: str
    is_corrupt: bool
    hides_chunks: bool          # it may be a blob, whose chunks are unknown

    @classmethod
    def of(cls, oid: int, tid: int, error: Exception, may_be_blob: bool) -> 'Unreadable':
        is_corrupt = isinstance(error, BrokenData)
        reason = '%s: %s' % (type(error).__name__, error)
        return cls(oid, tid, reason[:REASON], is_corrupt, is_corrupt and may_be_blob)

    def error(self, referrer: int | None = None) -> NEOStorageError:
        """Return the exception with which this record stops a pack."""
        text = ('the pack has stopped: cannot read the references of object %#x in transaction %#x:'
                ' %s' % (self.oid, self.tid, self.reason))
        if referrer is not None:
            text += '. Object %#x refers to it. If it cannot be loaded or repaired, %s' % (
                referrer, UNLINK)
        if self.is_corrupt:
            return BrokenData(text)
        error = UnknownFormat('%s. %s' % (text, WITHOUT_GC))
        error.oid, error.referrer = self.oid, referrer
        return error


class UnknownFormat(NEOStorageError):
    """The record is as it was stored, but the pack's function cannot read it."""

    oid: int
    referrer: int | None
