"""The state file of a master: small, whole or not there, and of one process at a time."""
import fcntl
import os
from contextlib import suppress
from hashlib import blake2b

from msgpack import packb, unpackb

from ...disk import fsync_path, open_as_owner
from ...master.leading.state import StateError

MAGIC = b'NEO master state\n'


def checksum(data: bytes) -> bytes:
    # Not imported from the protocol: the installer reads state files, and runs without xxhash.
    return blake2b(data, digest_size=16).digest()


class SavedState:
    """What is in the file `path`, for whoever only looks at it."""

    def __init__(self, path):
        self.path = path

    def load(self):
        """The values of the last `save`, or None."""
        try:
            with open(self.path, 'rb') as file:
                content = file.read()
        except FileNotFoundError:
            return None
        start = len(MAGIC) + 16
        if not content.startswith(MAGIC) or checksum(content[start:]) != content[len(MAGIC):start]:
            raise StateError('the file is corrupt, or is not a master\'s state file. If you remove'
                             ' it, this master starts without a vote and gets one from the primary')
        return unpackb(content[start:], use_list=False, strict_map_key=False)


class StateFile(SavedState):
    """What neo.master.leading.state.State keeps its values in.  As long as it is open, no other
    process can open it.  Raises StateError."""

    def __init__(self, path):
        super().__init__(path)
        # The file itself is replaced at each change: what is locked stays.
        self._lock = open(path + '.lock', 'a', opener=open_as_owner)
        try:
            fcntl.flock(self._lock, fcntl.LOCK_EX | fcntl.LOCK_NB)
        except OSError:
            self._lock.close()
            raise StateError('%s is used by another process' % path)
        self._is_synced = False         # does the disk have the files by their present names?

    def load(self):
        """As they will be there after a power cut: the last `save` may have failed when the file
        had its name already."""
        values = super().load()
        if values is not None:
            self.save(values)
        return values

    def save(self, values):
        """Durable, or StateError: a crash leaves these or those of before."""
        body = packb(values)
        try:
            self._write(MAGIC + checksum(body) + body)
        except OSError as error:
            raise StateError('%s cannot be written: %s' % (self.path, error.strerror)) from error

    def _write(self, content):
        """The space of two files stays with them, for what is written next: a disk that others have
        filled stops no master."""
        new, former = self.path + '.new', self.path + '.former'
        directory = os.path.dirname(os.path.abspath(self.path))
        if not self._is_synced:         # else it may have `new` by the name of the state
            fsync_path(directory)
        self._is_synced = False
        if _are_one(new, self.path):    # a crash may have left it so
            os.unlink(new)
        with open(open_as_owner(new, os.O_WRONLY | os.O_CREAT), 'wb') as file:
            file.write(content)
            file.flush()
            file.truncate()
            os.fsync(file.fileno())
        with suppress(FileNotFoundError):
            os.unlink(former)
        with suppress(OSError):         # the first time; and not all file systems have links
            os.link(self.path, former)
        os.replace(new, self.path)
        with suppress(FileNotFoundError):
            os.rename(former, new)
        fsync_path(directory)
        self._is_synced = True

    def close(self):
        self._lock.close()


def _are_one(path, other):
    return os.path.exists(path) and os.path.exists(other) and os.path.samefile(path, other)
