"""Finding damaged files and contents, for `--check`, `--list` and restores."""
import sqlite3
from collections import deque
from collections.abc import Callable, Iterable, Iterator, Mapping
from concurrent.futures import Future
from contextlib import closing, suppress
from functools import partial

from ...migrate.progress import Progress
from ...protocol.limits import MiB
from ..store.contents import Contents
from ..store.directory import Directory
from ..store.errors import BackupError, Damaged
from ..store.file_format import IndexedBlob, Name, read_frames
from ..store.workers import Workers

SEEN = 'blobs/.seen'            # a file beside the contents: see repair.py
TASK = 8 * MiB                  # bytes of contents that a thread takes at once
LEAST = 16384                   # bytes that a content counts as for that


def included(directory: Directory, names: Iterable[Name]) -> Iterator[tuple[Name, IndexedBlob]]:
    """Yield the blobs of these files that have a content file."""
    for name in list(names):
        file = directory.intact.get(name)
        if file is not None and file.blobs and file.format > 1:
            try:
                yield from ((name, blob) for blob in directory.blobs(name) if blob.included)
            except Damaged as error:
                directory.set_damaged(name, str(error))


def distinct(directory: Directory, names: Iterable[Name]) -> Iterator[IndexedBlob]:
    """Yield one blob for each content that these files name, in flat memory."""
    try:
        with closing(sqlite3.connect('')) as seen:
            seen.execute('CREATE TABLE seen (digest PRIMARY KEY) WITHOUT ROWID')
            for _, blob in included(directory, names):
                if seen.execute('INSERT OR IGNORE INTO seen VALUES (?)', (blob.digest,)).rowcount:
                    yield blob
    except sqlite3.OperationalError as error:
        raise BackupError('cannot list the blobs: %s. Set TMPDIR to a directory with enough space'
                          % error)


def contents_size(directory: Directory, names: Iterable[Name]) -> int:
    return sum(directory.contents.file_size(blob.size) for blob in distinct(directory, names))


def find_missing(directory: Directory, damage: Mapping[bytes, str],
                 names: Iterable[Name]) -> list[str]:
    """Stop using those of these files that name a missing content, or one whose digest is in
    `damage`.  Return their errors."""
    contents, found = directory.contents, dict[Name, tuple[str, int]]()
    for name, blob in included(directory, names):
        text = damage.get(blob.digest) or _absence(contents, blob)
        if text:
            first, count = found.get(name, (_described(blob, text), 0))
            found[name] = first, count + 1
    for name, (first, count) in found.items():
        directory.set_damaged(name, '%s needs %s%s' % (
            name, first, ' (and %d more)' % (count - 1) * (count > 1)))
    return [directory.damaged[name] for name in found]


def _absence(contents: Contents, blob: IndexedBlob) -> str | None:
    if contents.is_present(blob.digest, blob.size):
        return None
    return str(contents.damage(contents.name(blob.digest), 'is missing or has the wrong size'))


def _described(blob: IndexedBlob, text: str) -> str:
    return 'blob %#x of transaction %#018x, but %s' % (blob.oid, blob.tid, text)


def read_all(directory: Directory, progress: Progress) -> None:
    """Read each file and each content once, in several threads.  If the directory is writable,
    leave word for the next backup to replace the damaged contents."""
    contents, damage = directory.contents, dict[bytes, str]()
    marked, files = set(contents.marked()), sorted(directory.intact.items())
    progress.start('checking', 0, directory.size(directory.intact)
                   + contents_size(directory, directory.intact), True)
    position = count = 0

    def read_file(name: Name) -> Callable[[], None] | None:
        try:
            deque(read_frames(directory.medium, name, directory.key), 0)
        except Damaged as error:
            return partial(directory.set_damaged, name, str(error))
        return None

    def read_contents(blobs: list[IndexedBlob]) -> None:
        for blob in blobs:
            try:
                contents.verify(blob.digest, blob.size)
            except Damaged as error:
                if contents.is_present(blob.digest, blob.size):
                    damage[blob.digest] = str(error)
                    with suppress(OSError):
                        contents.mark(contents.name(blob.digest))
            else:
                if marked and contents.name(blob.digest) in marked:     # it was replaced by hand
                    with suppress(OSError):
                        contents.unmark(contents.name(blob.digest))

    def tasks() -> Iterator[tuple[Callable[[], Callable[[], None] | None], int, int]]:
        for name, file in files:
            yield partial(read_file, name), directory.size([name]), file.transactions
        for blobs in _batches(distinct(directory, directory.intact)):
            yield partial(read_contents, blobs), sum(blob.size for blob in blobs), 0

    running: deque[tuple[Future[Callable[[], None] | None], int, int]] = deque()

    def finish(most: int) -> None:
        nonlocal position, count
        while len(running) > most:
            future, size, transactions = running.popleft()
            if report := future.result():
                report()
            position, count = position + size, count + transactions
            progress.update(position, count)

    with closing(Workers()) as workers:
        for task, size, transactions in tasks():
            running.append((workers.submit(task), size, transactions))
            finish(workers.limit - 1)
        finish(0)
    if find_missing(directory, damage, directory.intact):
        with suppress(OSError):
            directory.medium.remove(SEEN)
    progress.clear()


def _batches(blobs: Iterable[IndexedBlob]) -> Iterator[list[IndexedBlob]]:
    batch, size = [], 0
    for blob in blobs:
        batch.append(blob)
        size += max(blob.size, LEAST)
        if size >= TASK:
            yield batch
            batch, size = [], 0
    yield batch
