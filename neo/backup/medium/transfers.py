"""One file of a backup on its way into a bucket, or out of it."""
import os
import sys
import tempfile
from collections import deque
from collections.abc import Generator, Iterator
from contextlib import contextmanager, suppress
from http import HTTPStatus

from ...bucket.content import Part, ranges
from ...bucket.prefix import BucketClient
from ...bucket.s3 import Refused
from ...bucket.tasks import Scope, in_order
from ...client.exception import BucketRefused, BucketUnavailable, MissingObject
from ...history.errors import MigrationError
from ...protocol.limits import MiB
from .interface import UNFINISHED, NewFile
from .leases import UNFENCED

IN_MEMORY = 4 * MiB             # of an upload; a larger one waits in a temporary file,
PIECE = 256 * MiB               # … which goes to the bucket whenever it has this size
FENCED = MiB // 2               # a larger file is sent as parts, which need not arrive in time
WINDOW = 4 * MiB                # that one request downloads
AHEAD = 3                       # windows that are requested at once

Blocks = deque[memoryview]      # of a window, as they have arrived: each is freed once it is read


class Upload(NewFile):
    """A bucket has no rename, so the bytes wait here for their name.  Those of a huge file wait in
    the bucket, as pieces that the store joins."""

    def __init__(self, client: BucketClient, folder: str) -> None:
        self._client, self._folder = client, folder
        self._spool = tempfile.SpooledTemporaryFile(IN_MEMORY, prefix='neobackup-')
        self._pieces: list[str] = []

    def write(self, data: bytes) -> None:
        rest = memoryview(data)
        while rest:
            if self._spool.tell() == PIECE:
                self._send_piece()
            with _spooling():
                written = self._spool.write(rest[:PIECE - self._spool.tell()])
            rest = rest[written:]

    def _send_piece(self) -> None:
        name = os.path.join(self._folder, UNFINISHED + os.urandom(8).hex())
        self._send(name, [])
        self._pieces.append(name)
        self._spool.seek(0)
        self._spool.truncate()

    def finish(self, name: str) -> None:
        try:
            self._send(name, self._pieces)
        except MissingObject as error:
            raise BucketUnavailable('a piece of %s was removed during its upload'
                                    % self._client.url(name)) from error
        self.discard()

    def _send(self, name: str, pieces: list[str]) -> None:
        size = self._spool.tell()
        in_parts = bool(pieces) or size > FENCED and not name.startswith(UNFENCED)
        with _spooling():
            if in_parts:
                self._spool.rollover()
            self._spool.flush()
        if size <= IN_MEMORY and not in_parts:
            self._spool.seek(0)
            self._client.put(name, self._spool.read())
        else:
            spans = [range(size)] if pieces else ranges(size)   # R2 wants parts of equal size
            self._client.put_file(name, self._spool, [*pieces, *map(Part, spans)],
                                  in_parts=in_parts)

    def discard(self) -> None:
        with suppress(OSError):
            self._spool.close()
        pieces, self._pieces = self._pieces, []
        with suppress(BucketRefused, BucketUnavailable, MigrationError):    # the next writer will
            self._client.delete(pieces)


@contextmanager
def _spooling() -> Iterator[None]:
    """Keep the backup from taking a full TMPDIR for a full medium, and from making room there."""
    try:
        yield
    except OSError as error:
        raise MigrationError('%s: %s. Set TMPDIR to a directory with room for the files that are'
                             ' being uploaded' % (tempfile.tempdir or 'TMPDIR', error.strerror))


class Download:
    """Reads window after window, so no connection has to outlast a pause of the reader.  `size` is
    that of the whole object.  Raises MissingObject."""

    def __init__(self, client: BucketClient, name: str, start: int, stop: int | None) -> None:
        self._client, self._name = client, name
        self._etag: str | None = None
        self.size = 0
        stop = sys.maxsize if stop is None else max(stop, start + 1)
        self._blocks = self._first(range(start, min(stop, start + WINDOW)))
        self._windows = self._following(range(start + WINDOW, min(stop, self.size)))

    def read(self, size: int) -> bytes:
        parts = []
        while size > 0:
            if not self._blocks:
                self._blocks = next(self._windows, Blocks())
            if not self._blocks:
                break
            block = self._blocks.popleft()
            if len(block) > size:
                self._blocks.appendleft(block[size:])
            parts.append(block[:size])
            size -= len(block)
        return b''.join(parts)

    def close(self) -> None:
        self._windows.close()

    def _first(self, span: range) -> Blocks:
        try:
            return self._fetch(span, Scope())
        except Refused as error:
            if error.status != HTTPStatus.REQUESTED_RANGE_NOT_SATISFIABLE:
                raise
            self.size = self._client.size(self._name) or 0
            if self.size > span.start:
                raise
            return Blocks()

    def _following(self, rest: range) -> Generator[Blocks]:
        spans = (range(at, min(rest.stop, at + WINDOW)) for at in rest[::WINDOW])
        yield from in_order(self._fetch, spans, AHEAD)

    def _fetch(self, span: range, scope: Scope) -> Blocks:
        blocks = Blocks()
        self._client.fetch(self._name, span, self._check,
                           lambda data, _: blocks.append(memoryview(data)), scope)
        return blocks

    def _check(self, size: int | None, etag: str) -> None:
        """A mixture of two versions would look like damage."""
        if size is None or not etag:    # such as the page of a gateway
            raise BucketUnavailable('its answer lacks the size or the ETag of the object')
        if self._etag not in (None, etag):
            raise BucketUnavailable('it was replaced while it was being read')
        self.size, self._etag = size, etag
