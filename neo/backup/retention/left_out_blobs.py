"""Blobs that a restore with `--lost-blobs` has left without a file.

Their records are plain ones in all later backups.  Only the files from before that restore still
say which content they had, so those do not expire
(docs/design/backup-retention.md, "Left-out blobs").
"""
import shlex
from collections.abc import Generator, Iterable, Iterator
from contextlib import suppress

from ...cluster.formatting import count
from ..store.branches import Branch
from ..store.directory import Directory
from ..store.entries import CHUNK, METADATA, NO_DIGEST, STORED, Oids
from ..store.errors import Damaged, LeftOutBlobs
from ..store.file_format import IndexedBlob, Name


def check_none_left_out(directory: Directory, names: Iterable[Name], current: Branch,
                        after: int = 0) -> Iterator[None]:
    """Raise LeftOutBlobs if these files have a blob that is the latest revision of its object in
    `current`, but has no file there.  Up to the tid `after`, both are known to be the same.

    This is a chore.  `current` must have no `problem`.  Raises Damaged if it is corrupt.
    """
    # A restore begins a timeline, so the blobs of the current one cannot have been left out.
    timeline = current.files[-1].history
    earlier = [name for name in names
               if name in directory.intact and directory.intact[name].history != timeline]
    oids = Oids()
    for name in earlier:
        for blob in _blobs(directory, name):
            yield
            oids.set(blob.oid, True)
    if next(iter(oids), None) is None:
        return
    plain = yield from _plain_revisions(directory, current, oids, after)
    found: dict[int, tuple[Name, IndexedBlob]] = {}
    for name in earlier:
        for blob in _blobs(directory, name):
            yield
            if plain.get(blob.oid) == blob.tid:
                found[blob.oid] = name, blob
    if found:
        name, blob = found[min(found)]
        branch, = [branch for branch in directory.branches if branch.number == name.branch]
        raise LeftOutBlobs(_advice(directory, len(found), blob, branch), sorted(found))


def _blobs(directory: Directory, name: Name) -> Iterator[IndexedBlob]:
    """Yield the blobs whose content is known.  A corrupt old file must not stop the expiry."""
    with suppress(Damaged):
        for blob in directory.blobs(name):
            if blob.digest != NO_DIGEST:
                yield blob


def _plain_revisions(directory: Directory, current: Branch, oids: Oids,
                     after: int) -> Generator[None, None, dict[int, int]]:
    """Return the tid of the latest revision of each of these objects, if that is no blob."""
    links = [(file, last) for file, last in current.chain if last > after]
    plain: dict[int, int] = {}
    tid = 0
    for entry in directory.stored_entries(links, current.last):
        yield
        if entry[0] == METADATA:
            tid = entry[1]
        elif entry[0] == STORED and entry[1] in oids:
            plain[entry[1]] = tid
        elif entry[0] != CHUNK:
            plain.pop(entry[1], None)
    return plain


def _advice(directory: Directory, number: int, blob: IndexedBlob, branch: Branch) -> str:
    file = 'its object in the bucket'
    if blob.included:
        contents = directory.contents
        file = '%s/%s' % (directory.path, contents.path(contents.name(blob.digest)))
    tid = blob.tid
    # The blob's own transaction is no point in time if it was backed up after a pack.
    point = min([max(first, tid) for first, last in branch.spans() if last >= tid], default=tid)
    path = shlex.quote(str(directory.path))
    return ('branch %d does not expire: a restore has left %s without a file, and later backups'
            ' lack the files too. To recover blob %#x, put an intact copy of %s back, and run'
            ' `neobackup --restore %s -f CONF --object %#x --at %#018x --branch %d`.'
            ' To let the branch expire instead, run'
            ' `neobackup --expire %s -f CONF --keep PERIOD --lost-blobs`'
            % (branch.number, count(number, 'blob'), blob.oid, file,
               path, blob.oid, point, branch.number, path))
