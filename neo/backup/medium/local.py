"""A directory as the medium of a backup."""
import errno
import os
import socket
from collections.abc import Collection, Iterator
from contextlib import contextmanager, suppress
from stat import S_ISDIR
from typing import cast
from weakref import WeakValueDictionary

from ...disk import make_directories, makedirs_as_owner, open_as_owner
from .file_locks import FileLocks
from .interface import UNFINISHED, Listed, Medium, NewFile, Stream
from .syncing import Batch, fsync_paths, start_writeback


class LocalFile(NewFile):

    def __init__(self, folder: str, batch: Batch) -> None:
        self.batch = batch
        self.is_kept_open = False       # after `finish`
        self.path, self.name = os.path.join(folder, UNFINISHED + os.urandom(8).hex()), ''
        self._file = open(self.path, 'xb', opener=open_as_owner)

    def write(self, data: bytes) -> None:
        self._file.write(data)

    def start_saving(self) -> None:
        start_writeback(self._file.fileno())

    def save(self) -> None:
        self._file.flush()
        os.fsync(self._file.fileno())

    def finish(self, name: str) -> None:
        self._file.flush()
        self.is_kept_open = self.batch.may_stay_open.acquire(blocking=False)
        if not self.is_kept_open:
            self._file.close()
        self.name = name

    def close(self) -> None:
        if self.is_kept_open:
            self.is_kept_open = False
            self.batch.may_stay_open.release()
        self._file.close()

    def discard(self) -> None:
        with suppress(OSError):         # a full disk refuses again what it has refused
            self.close()
        with suppress(FileNotFoundError):
            os.remove(self.path)


class LocalMedium(Medium):
    is_remote = False

    def __init__(self, path: str) -> None:
        self.path, self.coordination = path, FileLocks(path)
        self.location = '%s:%s' % (socket.gethostname(), os.path.abspath(path))
        self._prefix = os.path.join(path, '')
        self._batches = WeakValueDictionary[str, Batch]()       # by folder, while it has new files

    def local_path(self, name: str) -> str:
        return self._prefix + name if name else self.path

    def names(self, folder: str = '') -> list[str]:
        try:
            return sorted(os.listdir(self.local_path(folder)))
        except FileNotFoundError:
            if not folder:
                raise
            return []

    def files(self, folder: str = '', recursive: bool = False) -> Iterator[Listed]:
        prefix = folder and folder + '/'
        for name in self.names(folder):
            try:
                found = os.stat(self._prefix + prefix + name)
            except OSError as error:
                if error.errno not in (errno.EIO, errno.ENOENT):
                    raise
                continue
            if not S_ISDIR(found.st_mode):
                yield _listed(prefix + name, found)
            elif recursive and name != 'lost+found':
                yield from self.files(prefix + name, True)

    def stat(self, name: str) -> Listed:
        return _listed(name, os.stat(self._prefix + name))

    @contextmanager
    def open(self, name: str, start: int = 0, stop: int | None = None) -> Iterator[Stream]:
        with open(self._prefix + name, 'rb') as file:
            if start:
                file.seek(start)
            yield Stream(os.fstat(file.fileno()).st_size, file.read)

    def create(self, folder: str = '', name: str | None = None) -> LocalFile:
        try:
            return self._create(folder)
        except FileNotFoundError:
            self._make_folder(folder)
            return self._create(folder)

    def _create(self, folder: str) -> LocalFile:
        path = self.local_path(folder)
        batch = self._batches.get(folder)
        if batch is None or batch.errno is not None:
            batch = self._batches[folder] = Batch(path)
        return LocalFile(path, batch)

    def _make_folder(self, folder: str) -> None:
        path, parent = self.local_path(folder), os.path.dirname(folder)
        if folder and not os.path.lexists(path):
            self._make_folder(parent)
            os.stat(self.local_path(parent))    # the backup's own directory is not created here
            make_directories(path)

    def publish(self, files: Collection[NewFile] = (), folders: Collection[str] = ()) -> None:
        """Make the files durable, and only then give them their names."""
        new = cast(Collection[LocalFile], files)
        _save(new)
        changed = {os.path.dirname(file.name) for file in new}
        for folder in filter(None, changed):
            makedirs_as_owner(self.local_path(folder))
        for file in new:
            os.rename(file.path, self.local_path(file.name))
        changed.update(folders)
        changed.update([os.path.dirname(folder) for folder in changed if '/' in folder])
        fsync_paths(list(filter(os.path.exists, map(self.local_path, sorted(changed)))))

    def put(self, name: str, data: bytes = b'') -> None:
        self._make_folder(os.path.dirname(name))
        with open(self.local_path(name), 'wb', opener=open_as_owner) as file:
            file.write(data)

    def remove(self, name: str) -> None:
        with suppress(FileNotFoundError):
            os.remove(self.local_path(name))


def as_medium(place: str | Medium) -> Medium:
    return place if isinstance(place, Medium) else LocalMedium(place)


def _save(files: Collection[LocalFile]) -> None:
    """Make finished files durable, and close them."""
    if all(file.is_kept_open for file in files):
        for file in files:
            file.save()
    else:
        for batch in {file.batch for file in files}:
            batch.flush([file.path for file in files if file.batch is batch])
    for file in files:
        file.close()


def _listed(name: str, found: os.stat_result) -> Listed:
    return Listed(name, found.st_size, found.st_mtime, str(found.st_mtime_ns))
