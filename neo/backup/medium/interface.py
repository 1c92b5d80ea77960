"""What the backup format needs from a directory, or from a prefix of a bucket.

Names are relative, with slashes.  A file appears complete or not at all, and never changes unless
it is replaced as a whole.  Any thread may call any method.

Failures are OSErrors.  ENOENT and EIO mean that one file is missing or damaged, and the backup
acts on that: a medium that is away or refuses must raise something else.
"""
import errno
from abc import ABC, abstractmethod
from collections.abc import Callable, Collection, Iterator
from contextlib import AbstractContextManager
from typing import NamedTuple

from .coordination import Coordination

UNFINISHED = '.unfinished-'     # name prefix of a file that is being written
FULL_DISK = errno.ENOSPC, errno.EDQUOT


class Listed(NamedTuple):
    name: str                   # with its folder
    size: int
    time: float                 # when it was written, by the clock of the medium
    version: str                # changes when the file does; equal in `stat` and in listings


class Stream(NamedTuple):
    size: int                   # of the whole file
    read: Callable[[int], bytes]        # returns fewer bytes only at the end


class NewFile(ABC):
    """A file whose name is known only at its end.  It takes bounded memory and local space,
    whatever its size.  One thread at a time uses it."""

    @abstractmethod
    def write(self, data: bytes) -> None: ...

    def start_saving(self) -> None:
        """A hint that much was written.  Another thread may be writing meanwhile."""
        return

    def save(self) -> None:
        """Do now what would make `finish` and `Medium.publish` slow."""
        return

    @abstractmethod
    def finish(self, name: str) -> None:
        """End the file.  It replaces any other of that name, at the earliest now and at the latest
        in `Medium.publish`.  This may wait for an upload: callers run several at once."""

    @abstractmethod
    def discard(self) -> None:
        """Free what it holds, in any state.  A file that has appeared under its name stays."""


class Medium(ABC):
    path: str                   # as the user has written it
    location: str               # the same for people on other machines
    is_remote: bool             # each call is a request: make few, and several at once
    coordination: Coordination

    @abstractmethod
    def files(self, folder: str = '', recursive: bool = False) -> Iterator[Listed]:
        """Yield the files of a folder in any order, in flat memory.  A missing subfolder is
        empty."""

    def names(self, folder: str = '') -> list[str]:
        """Return the sorted names within a folder.  Those of subfolders may be among them."""
        return sorted(file.name.rpartition('/')[2] for file in self.files(folder))

    @abstractmethod
    def stat(self, name: str) -> Listed: ...

    def exists(self, name: str) -> bool:
        try:
            self.stat(name)
        except FileNotFoundError:
            return False
        return True

    @abstractmethod
    def open(self, name: str, start: int = 0,
             stop: int | None = None) -> AbstractContextManager[Stream]:
        """Read from `start`, which is 0 or within the file.  The caller reads nothing from `stop`
        on, which may lie beyond the end.  It may pause for long, or leave early."""

    def get(self, name: str) -> bytes:
        with self.open(name) as stream:
            return stream.read(stream.size)

    def local_path(self, name: str) -> str | None:
        """Return the path of a file, if the operating system can open it."""
        return None

    @abstractmethod
    def create(self, folder: str = '', name: str | None = None) -> NewFile:
        """Begin a file that will be in or below `folder`.  Pass its `name` if that is known.  A
        crash may leave a file in that folder whose name begins with UNFINISHED."""

    @abstractmethod
    def publish(self, files: Collection[NewFile] = (), folders: Collection[str] = ()) -> None:
        """Make finished files durable under their names.  Also make durable what any process has
        added to these folders, or removed from them."""

    @abstractmethod
    def put(self, name: str, data: bytes = b'') -> None:
        """Write a small file.  Unlike others, a crash may tear it; its name is durable once its
        folder is published."""

    @abstractmethod
    def remove(self, name: str) -> None:
        """Remove a file, if it exists.  Raises PermissionError if that is not allowed."""

    def remove_all(self, names: Collection[str]) -> None:
        """Remove many files, in any order."""
        for name in names:
            self.remove(name)

    def close(self) -> None:
        """Release connections."""
        return
