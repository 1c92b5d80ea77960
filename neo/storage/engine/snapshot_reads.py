"""What a reader needs of a database: revisions as of the engine's last commit."""
from abc import ABC, abstractmethod
from collections.abc import Callable, Sequence
from typing import Any

Row = tuple[int, int, int, bytes, bytes]        # the fields of the protocol's Found
End = tuple[int, int | None]                    # an oid and a tid
LONGEST_CHAIN = 32                              # of back-pointers; the storage caches longer ones


def followed(rows: list[Any], read: Callable[[int, int], list[Any]]) -> list[Row]:
    """Resolve undos.  `rows` and those of `read(oid, before)` end with the back-pointer."""
    found = []
    for oid, tid, encoding, checksum, data, data_tid in rows:
        steps = 0
        while data is None and type(data_tid) is int and data_tid < tid and steps < LONGEST_CHAIN:
            target = read(oid, data_tid + 1)
            if not target or target[0][1] != data_tid:      # a pack may have just removed it
                break
            _, _, encoding, checksum, data, data_tid = target[0]
            steps += 1
        if data is not None:
            found.append((oid, tid, encoding, checksum, data))
    return found


class SnapshotReads(ABC):
    """A read-only connection that neither waits for the engine's commits nor delays them.

    It omits objects whose last revision below `before` is missing, a deletion, too long a chain of
    undos, or not of the right types.  It knows nothing of partitions and hidden ranges, and leaves
    checksums to the client.  While the oid index is deferred, it omits all objects.  Its methods
    raise EngineError.
    """

    @abstractmethod
    def one(self, oid: int, before: int) -> list[Row]:
        """Return the last revision below `before`, if it has at most limits.LARGEST_READ bytes."""

    @abstractmethod
    def small(self, oids: Sequence[int], before: int, is_scan: bool = False) -> list[Row]:
        """Return the last revisions below `before` that have at most SMALL bytes, in any order."""

    @abstractmethod
    def ends(self, oids: Sequence[int], before: int, horizon: int) -> list[End]:
        """Return each object's first tid with `before` <= tid < `horizon`, or None.  Deletions and
        pointers count."""

    @abstractmethod
    def close(self) -> None:
        """Release the database."""
