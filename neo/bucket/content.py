"""The local side of a transfer: a file, divided into parts."""
import os
import weakref
from collections.abc import Callable, Iterator
from contextlib import suppress
from hashlib import md5, sha256
from typing import IO, NamedTuple
from zlib import crc32

from ..errors import NEOStorageError
from ..protocol.limits import KiB, MiB
from .tasks import Scope

BLOCK = 256 * KiB               # in memory at once, for each part in transfer
PART = 8 * MiB                  # S3 requires 5 MiB to 5 GiB, except for the last part
SENT_AT_ONCE = 2 * MiB          # a larger body waits until the store has accepted the headers
LARGEST_PART = 5 << 30
MAX_PARTS = 1000                # of Scaleway; only the largest objects need more
MAX_SIZE = 5 << 40              # what every store that follows S3 accepts


class FileChanged(NEOStorageError):

    def __init__(self, message: str = 'the blob file changed while it was being stored') -> None:
        super().__init__(message)


def ranges(size: int) -> list[range]:
    """Return the byte ranges of the parts of an object.  An empty object has one part."""
    needed = -(-size // (MAX_PARTS * MiB)) * MiB
    step = min(max(PART, needed), LARGEST_PART)
    return [range(start, min(size, start + step)) for start in range(0, size or 1, step)]


class SharedFile:
    """A file that tasks use until the end of a `with` block.  A cancelled task can outlive that,
    and must not touch a descriptor that has been reused."""

    def __init__(self, file: IO[bytes]) -> None:
        self._descriptor = os.dup(file.fileno())
        weakref.finalize(self, os.close, self._descriptor).atexit = False

    def __enter__(self) -> 'SharedFile':
        return self

    def __exit__(self, *_: object) -> None:
        """Release the file, but keep its number.  A traceback may keep this object for long, and
        must not keep the disk space of a deleted file."""
        with suppress(OSError):
            unusable = os.open('/', os.O_RDONLY)
            os.dup2(unusable, self._descriptor, inheritable=False)
            os.close(unusable)

    def read(self, size: int, offset: int) -> bytes:
        try:
            return os.pread(self._descriptor, size, offset)
        except OSError as error:
            raise NEOStorageError('the blob file cannot be read: %s' % error) from error

    def blocks(self, span: range) -> Iterator[bytes]:
        for offset in span[::BLOCK]:
            yield self.read(min(BLOCK, span.stop - offset), offset)

    def write(self, data: bytes, offset: int) -> None:
        view = memoryview(data)
        while view:
            written = os.pwrite(self._descriptor, view, offset)
            view, offset = view[written:], offset + written


class Part(NamedTuple):
    span: range
    crc: int | None = None      # CRC-32 of the bytes that went into the SHA-256, if they can change


class Content(NamedTuple):
    """What one pass over a file has found."""
    size: int
    digest: bytes               # SHA-256
    parts: list[Part]


def measure(file: IO[bytes], tick: Callable[[], object] = int) -> Content:
    """Read a regular file from its beginning, and call `tick` after each part."""
    before = os.fstat(file.fileno())
    if before.st_size > MAX_SIZE:
        raise NEOStorageError('a blob of %d bytes cannot be stored in a bucket: the limit is %d'
                              % (before.st_size, MAX_SIZE))
    digest, parts = sha256(), []
    with SharedFile(file) as shared:
        for span in ranges(before.st_size):
            crc = 0
            for block in shared.blocks(span):
                digest.update(block)
                crc = crc32(block, crc)
            parts.append(Part(span, crc))
            tick()
    after = os.fstat(file.fileno())
    if (before.st_size, before.st_mtime_ns) != (after.st_size, after.st_mtime_ns):
        raise FileChanged
    return Content(before.st_size, digest.digest(), parts)


class Body:
    """A part as the body of a request.  Its last bytes are withheld if the file has changed, so the
    store never receives a complete part that does not belong to the digest.

    The HTTP library wraps what `read` raises; the original is kept in `error`."""

    def __init__(self, file: SharedFile, part: Part, scope: Scope) -> None:
        self._file, self._part, self._scope = file, part, scope
        self._position = self._crc = 0
        self.error: NEOStorageError | None = None

    def tell(self) -> int:
        return self._position

    def seek(self, offset: int, whence: int = os.SEEK_SET) -> int:
        """Go to the beginning or to the end: a request needs no other position."""
        self._position, self._crc = offset + (len(self._part.span) if whence == os.SEEK_END else
                                              self._position if whence == os.SEEK_CUR else 0), 0
        return self._position

    def read(self, size: int | None = -1) -> bytes:
        span = self._part.span[self._position:]
        wanted = len(span) if size is None or size < 0 else min(size, len(span))
        if not wanted:
            return b''
        try:
            self._scope.check()
            data = self._file.read(wanted, span.start)
            self._crc = crc32(data, self._crc)
            differs = wanted == len(span) and self._part.crc not in (None, self._crc)
            if len(data) < wanted or differs:
                raise FileChanged
        except NEOStorageError as error:
            self.error = error
            raise
        self._position += wanted
        return data

    def md5(self) -> bytes:
        digest = md5(usedforsecurity=False)
        for block in self._file.blocks(self._part.span):
            self._scope.check()
            digest.update(block)
        return digest.digest()
