"""Replacing missing and damaged contents with what the cluster still has."""
from collections.abc import Callable, Iterator
from contextlib import closing, suppress
from functools import partial

from ZODB.POSException import POSKeyError

from ...client.exception import BrokenData, MissingObject, NoObject, NoRevision
from ..source.source import Source
from ..store.contents import Additions, Contents
from ..store.directory import Directory
from ..store.file_format import IndexedBlob
from ..store.tasks import in_thread
from ..store.workers import Workers
from ..verifying.checking import SEEN, find_missing, included

MANY = 10000                    # contents: if more are unusable, a full backup replaces them
TRIED = 10                      # revisions for one content: a pack may have removed the older ones


def repair(directory: Directory, source: Source, notify: Callable[[str], None]) -> Iterator[None]:
    """Replace the unusable contents.  If the latest backup still lacks some, stop using the files
    that name them, so that a new full backup starts.

    This is a chore.  It looks at all contents only after `--check` has removed the file SEEN, or
    if the directory was copied: a copy may be incomplete, and its lock has another identity."""
    contents, identity = directory.contents, directory.identity.incarnation
    with suppress(OSError):
        if directory.medium.get(SEEN) == identity:
            return
    indexed = [name for name, file in directory.intact.items() if file.blobs and file.format > 1]
    unusable = dict[bytes, list[IndexedBlob]]()
    for name in sorted(indexed, reverse=True):
        yield
        for _, blob in included(directory, [name]):
            if len(unusable) < MANY and not contents.is_usable(blob.digest, blob.size):
                revisions = unusable.setdefault(blob.digest, [])
                if blob not in revisions:
                    revisions[:] = sorted([*revisions, blob], reverse=True)[:TRIED]
            yield
    is_hopeless, lost = len(unusable) == MANY, {}
    for digest, revisions in unusable.items():
        replace = partial(_replace, contents, source, revisions)
        if is_hopeless or not (yield from in_thread(replace)):
            lost[digest] = str(contents.damage(contents.name(digest), 'is missing or damaged'))
    if len(lost) < len(unusable):
        notify('replaced missing or damaged blob files with data from the cluster: %d'
               % (len(unusable) - len(lost)))
    latest = [*filter(None, [directory.current]), *directory.branches[-1:]]
    if lost and (harmed := find_missing(
            directory, lost, [name for other in directory.branches for name in other.names
                              if other.copy in {branch.copy for branch in latest}])):
        notify('%s, and the backup cannot replace it' % harmed[0])
    elif indexed:
        with suppress(OSError):         # on a full disk, look again the next time
            directory.medium.put(SEEN, identity)


def _replace(contents: Contents, source: Source, revisions: list[IndexedBlob]) -> bool:
    """Return whether the content of these revisions is intact now."""
    digest, size = revisions[0].digest, revisions[0].size
    if contents.is_intact(digest, size):
        contents.unmark(contents.name(digest))
        return True
    workers = Workers()
    with closing(Additions(contents, workers)) as additions, closing(workers):
        for blob in revisions:
            content = additions.new()
            try:
                for data in source.read_blob(blob.oid, blob.tid):
                    content.add(data)
            except (POSKeyError, NoObject, NoRevision, BrokenData, MissingObject):
                content.discard()
                continue
            if content.end().result() == (size, digest):
                additions.publish()
                return True
    return False
