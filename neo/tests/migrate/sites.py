"""A small site with blobs, and what shows whether it was copied or changed."""
import os
from contextlib import closing
from typing import NamedTuple

import ZODB
from BTrees.OOBTree import OOBTree
from persistent.mapping import PersistentMapping
from ZODB.blob import Blob

LAST_EDITED = '300000'      # the page that the last transaction of `edit` changes


class Page(NamedTuple):
    text: str
    file: bytes
    serial: bytes
    file_serial: bytes


Pages = dict[str, Page]


def edit(db):
    """Add or rewrite some pages and files, one of them empty and one of several chunks."""
    for size in 0, 1000, 300_000:
        with db.transaction() as connection:
            page = connection.root().setdefault(str(size), PersistentMapping(file=Blob()))
            page['stateless'] = OOBTree()
            page['text'] = os.urandom(8).hex() * 50
            with page['file'].open('w') as file:
                file.write(os.urandom(size))


def add_long_pages(db: ZODB.DB) -> None:
    """Commit enough data for several batches, so that a copy can be interrupted between two."""
    for number in range(8):
        with db.transaction() as connection:
            connection.root()['long%d' % number] = PersistentMapping(
                file=Blob(b'small'), stateless=OOBTree(), text=os.urandom(300_000).hex())


def read(db, at=None):
    """Return the state and the serial of every object."""
    found = {}
    with closing(db.open(at=at)) as connection:
        for name, page in connection.root().items():
            assert not page['stateless']
            with page['file'].open() as file:
                found[name] = Page(page['text'], file.read(), page._p_serial,
                                   page['file']._p_serial)
    return found


def last_change(pages: Pages) -> bytes:
    return max(page.file_serial for page in pages.values())


def content(storage, at=None):
    with closing(ZODB.DB(storage)) as db:
        return read(db, at)


def snapshot(directory):
    """Return all files and directories.  The times also show what was created and removed again."""
    return {path: (path.stat().st_mtime_ns, path.is_file() and path.read_bytes())
            for path in [directory, *directory.rglob('*')]}
