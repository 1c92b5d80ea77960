"""What every target must do."""
from abc import ABC, abstractmethod
from collections.abc import Iterable, Iterator
from contextlib import AbstractContextManager, contextmanager
from typing import Any

from ...copying.readers import Reader
from ...history.errors import MigrationError
from ...protocol.types import Incomplete


class Target(ABC):
    """`side` exists while the target is open.  Only a cluster can record that it is incomplete."""

    is_cluster = is_file = False
    takes_blobs = True
    may_follow = False          # --follow can copy into it
    side: Any

    @abstractmethod
    def open(self, spool: str) -> AbstractContextManager[object]:
        """Open or create the target.  `spool` is a temporary directory."""

    @abstractmethod
    def reader(self) -> Reader:
        """Return how an application will read the copy."""

    def check(self) -> None:
        """Refuse now what would otherwise fail after the transfer."""
        return

    def is_unfinished(self) -> bool:
        """Return whether an earlier run is known to have left the copy unverified."""
        return False

    def mark(self, reason: Incomplete) -> None:
        """Record that the data is incomplete."""
        return

    def unmark(self, reason: Incomplete, last: int) -> None:
        """Record that the copy is complete, and ends with the tid `last`."""
        return

    def suspensions(self) -> Iterable[str]:
        """Return a line for each policy that is suspended, so that nothing restored is removed."""
        return ()


@contextmanager
def writing(name: str) -> Iterator[None]:
    """A full disk does not say which one it is, also when what is left is written at the end."""
    try:
        yield
    except OSError as error:
        if error.filename is not None:
            raise
        raise MigrationError('%s: %s' % (name, error.strerror or error))
