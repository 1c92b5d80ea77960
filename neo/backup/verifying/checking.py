"""Finding damaged files and contents, for `--check` and `--list`."""
import sqlite3
from collections import deque
from collections.abc import Callable, Collection, Iterable, Iterator
from concurrent.futures import Future
from contextlib import closing, suppress
from functools import partial

from ...cli.progress import Progress
from ...protocol.limits import MiB
from ..store.directory import Directory
from ..store.errors import BackupError, Damaged
from ..store.file_format import IndexedBlob, Name
from ..store.file_reader import read_frames
from ..store.workers import Workers
from .inventory import file_of, list_contents
from .losses import NAMED

TASK = 8 * MiB                  # bytes of contents that a thread takes at once
LEAST = 16384                   # bytes that a content counts as for that


def included(directory: Directory, names: Iterable[Name]) -> Iterator[tuple[Name, IndexedBlob]]:
    """Yield the blobs of these files that have a content file."""
    for name in list(names):
        file = directory.intact.get(name)
        if file is not None and file.blobs:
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


def find_missing(directory: Directory, corrupt: Collection[str]) -> list[str]:
    """Return the problems of the blobs whose contents are missing or `corrupt`, unless their loss
    was accepted.  This reads no content."""
    contents, problems, total = directory.contents, [], 0
    present, accepted = list_contents(contents, corrupt), contents.lost.read()
    in_use = [file.name for branch in directory.branches for file in branch.files]
    for _, blob in included(directory, in_use):
        name = contents.name(blob.digest)
        if name not in accepted and not present.has(*file_of(contents, blob)):
            what = 'is damaged' if name in corrupt else 'is missing or has the wrong size'
            problem = 'blob %#x of transaction %#018x: %s' % (
                blob.oid, blob.tid, contents.damage(name, what))
            if problem in problems:     # another full backup has the revision too
                continue
            total += 1
            if total <= NAMED:
                problems.append(problem)
    if total:
        problems.append('blob revisions without an intact file: %d. The next backup replaces those'
                        ' that the cluster has; a restore can do without the others: --lost-blobs'
                        % total)
    return problems


def leave_marks(directory: Directory, names: Iterable[str]) -> list[str]:
    """Tell the next backup what is corrupt.  Return the problem if that fails."""
    try:
        for name in names:
            directory.contents.mark(name)
    except OSError as error:
        return ['the damage cannot be marked in %s (%s), so the next backup will not notice it.'
                ' Repeat --check with write access' % (directory.path, error.strerror)]
    return []


def read_all(directory: Directory, progress: Progress) -> list[str]:
    """Read each file and each content once, in several threads, and mark the corrupt ones.  Return
    the problems, except those in `directory.damaged`."""
    contents, corrupt = directory.contents, set[str]()
    marked, files = contents.marked(), sorted(directory.intact.items())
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
            except Damaged:
                if contents.is_present(blob.digest, blob.size):
                    corrupt.add(contents.name(blob.digest))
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

    with closing(Workers(directory.medium.is_remote)) as workers:
        for task, size, transactions in tasks():
            running.append((workers.submit(task), size, transactions))
            finish(workers.limit - 1)
        finish(0)
    problems = find_missing(directory, corrupt)
    progress.clear()
    return problems + leave_marks(directory, {*corrupt, *map(str, directory.damaged)} - marked)


def _batches(blobs: Iterable[IndexedBlob]) -> Iterator[list[IndexedBlob]]:
    batch, size = [], 0
    for blob in blobs:
        batch.append(blob)
        size += max(blob.size, LEAST)
        if size >= TASK:
            yield batch
            batch, size = [], 0
    yield batch
