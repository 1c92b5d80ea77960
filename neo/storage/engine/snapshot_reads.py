"""What a reader needs of a database: revisions as of the engine's last commit."""
from abc import ABC, abstractmethod
from collections.abc import Sequence

Row = tuple[int, int, int, bytes, bytes]        # the fields of the protocol's Found
End = tuple[int, int | None]                    # an oid and a tid


class SnapshotReads(ABC):
    """A read-only connection that neither waits for the engine's commits nor delays them.

    It omits objects whose last revision below `before` is missing, a deletion, a pointer left by an
    undo, or not of the right types.  It knows nothing of partitions and hidden ranges, and leaves
    checksums to the client.  While the oid index is deferred, it omits all objects.  Its methods
    raise EngineError.
    """

    @abstractmethod
    def one(self, oid: int, before: int) -> list[Row]:
        """Return the last revision below `before`, if it has at most limits.LARGEST_READ bytes."""

    @abstractmethod
    def small(self, oids: Sequence[int], before: int) -> list[Row]:
        """Return the last revisions below `before` that have at most SMALL bytes, in any order."""

    @abstractmethod
    def ends(self, oids: Sequence[int], before: int, horizon: int) -> list[End]:
        """Return each object's first tid with `before` <= tid < `horizon`, or None.  Deletions and
        pointers count."""

    @abstractmethod
    def close(self) -> None:
        """Release the database."""
