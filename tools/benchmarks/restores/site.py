"""A site of pages and files, and its day's work.  A third of its bytes are in blobs."""
import tempfile
from collections.abc import Iterator
from contextlib import closing, contextmanager
from pathlib import Path
from random import Random
from typing import Any, NamedTuple

import ZODB
from BTrees.IOBTree import IOBTree
from persistent.mapping import PersistentMapping
from xxhash import xxh3_64
from ZODB.blob import Blob
from ZODB.FileStorage import FileStorage

from ..content.texts import Texts

MB = 1_000_000
TEXT_SIZES = 300, 300, 600, 1200, 4000          # bytes
FILE_SIZE = 300_000
PROSE = 500_000             # words, from which all texts are cut
BATCH = 50                  # new pages in a transaction of the history, and as many rewrites
EDIT = 4                    # the same in a transaction of the day
FILE_EVERY = 50             # transactions of the day


class Source(NamedTuple):
    path: Path
    blobs: Path
    state: str              # see `state_of`


class Editor:

    def __init__(self, root: Any) -> None:
        self._root = root
        self._prose = Texts('site').words(PROSE)
        self._random = Random(len(root['files']))

    def edit(self, count: int) -> None:
        """Add so many pages, and rewrite as many."""
        pages = self._root['pages']
        first = self._root['count']
        for key in range(first, first + count):
            pages[key] = PersistentMapping(text=self._text())
            rewritten = self._random.randint(0, key)
            pages[rewritten]['text'] = self._text()
        self._root['count'] = first + count
        self._root['rewritten'] = rewritten

    def upload(self) -> None:
        self._root['files'][self._root['count']] = Blob(self._random.randbytes(FILE_SIZE))

    def _text(self) -> str:
        size = self._random.choice(TEXT_SIZES)
        start = self._random.randrange(len(self._prose) - size)
        return self._prose[start:start + size]


def state_of(connection: Any) -> str:
    """Return a digest of what was changed last.  Every transaction changes it."""
    root = connection.root()
    root._p_activate()      # a ghost has no serial
    digest = xxh3_64(root._p_serial)
    for key in root['count'] - 1, root['rewritten']:
        digest.update(root['pages'][key]['text'].encode())
    with root['files'][root['files'].maxKey()].open() as file:
        digest.update(file.read())
    return digest.hexdigest()


@contextmanager
def written(megabytes: int) -> Iterator[Source]:
    with tempfile.TemporaryDirectory(prefix='bench-') as directory:
        path = Path(directory, 'Data.fs')
        blobs = Path(directory, 'blobs')
        with closing(ZODB.DB(FileStorage(str(path), blob_dir=str(blobs)))) as db:
            state = _fill(db, megabytes * MB)
        yield Source(path, blobs, state)


def _fill(db: ZODB.DB, size: int) -> str:
    connection = db.open()
    connection.root().update(pages=IOBTree(), files=IOBTree(), count=0)
    editor = Editor(connection.root())
    in_blobs = 0
    while db.getSize() + in_blobs < size:
        editor.edit(BATCH)
        if in_blobs < db.getSize() / 2:
            editor.upload()
            in_blobs += FILE_SIZE
        connection.transaction_manager.commit()
        connection.cacheGC()
    return state_of(connection)
