"""Copies of the summaries and small indexes of many files, which save requests to a bucket
(docs/design/backup-files.md, "The catalog").  Losing any page only costs time."""
import os
import zlib
from collections import Counter
from collections.abc import Iterable, Mapping
from contextlib import suppress
from functools import lru_cache
from itertools import count
from typing import NamedTuple

import msgpack

from ...bucket.s3 import Refused
from ...bucket.tasks import in_order
from ...protocol.limits import MiB
from ..medium.interface import Medium
from .checksums_and_encryption import seal_of
from .contents import SALT
from .errors import Damaged
from .file_format import FORMAT, Name, Summary
from .file_reader import Excerpt, read_excerpt, summary_of
from .workers import REQUESTS

FOLDER = 'catalog'
LAYOUT = 1                      # the number of a page's seal: one of another layout does not open
PAGE = 2 * MiB                  # bytes; a page is continued while it has less than half of that
CACHED = 8                      # pages
MANY = 2000                     # blobs: an index with more is worth requests of its own

Stamp = tuple[int, str]         # the size and version of a file
Key = tuple[Name, Stamp | None]
Page = dict[Key, Excerpt]


class Place(NamedTuple):
    page: str
    size: int                   # bytes in that page
    summary: Summary


class Catalog:
    """It knows a file only under the stamp with which that was read.  Any thread may ask."""

    def __init__(self, medium: Medium, key: bytes | None) -> None:
        self._medium, self._key = medium, key
        self._versions: dict[str, str] = {}     # of the pages
        self._places: dict[Key, Place] = {}
        self._page = lru_cache(CACHED)(self._read)

    def summary(self, name: Name, stamp: Stamp | None) -> Summary | None:
        place = self._places.get((name, stamp))
        return place and place.summary

    def index(self, name: Name, stamp: Stamp | None) -> tuple[bytes, ...] | None:
        """Return the frames of a file's index, if the catalog has them."""
        place = self._places.get((name, stamp))
        if place is None or place.summary.blobs > MANY:
            return None
        excerpt = self._page(place.page).get((name, stamp))
        return excerpt and excerpt.index_frames

    def load(self) -> None:
        """Read the pages that have changed."""
        versions = {file.name: file.version for file in self._medium.files(FOLDER)}
        same = {page for page, _ in versions.items() & self._versions.items()}
        if versions != self._versions:
            self._page.cache_clear()
        places = {key: place for key, place in self._places.items() if place.page in same}
        for page in sorted(versions.keys() - same):
            places.update(_places(page, self._page(page)))
        self._versions, self._places = versions, places

    def _read(self, page: str) -> Page:
        with suppress(OSError, Refused):        # it may have been archived
            sealed = self._medium.get(page)
            if data := seal_of(sealed[:SALT], self._key).open(LAYOUT, sealed[SALT:]):
                rows = msgpack.unpackb(zlib.decompress(data), use_list=False)
                return {(Name(*name), stamp): Excerpt(*excerpt) for (name, stamp), excerpt in rows}
        return {}

    def lacking(self, files: Mapping[Name, Stamp | None]) -> list[Key]:
        return sorted(files.items() - self._places.keys())

    def save(self, files: Mapping[Name, Stamp | None]) -> None:
        """Add those of these files that it lacks.  All others may be dropped."""
        self.load()
        page, excerpts, size = '', Page(), 0
        for key, excerpt in in_order(self._excerpt, self.lacking(files), REQUESTS):
            if excerpt is None:
                continue
            if not page:
                page = self._page_with_room(files.items())
                earlier = self._page(page) if page in self._versions else {}
                excerpts = {key: earlier[key] for key in earlier.keys() & files.items()}
                size = sum(map(_size, excerpts.values()))
            excerpts[key] = excerpt
            size += _size(excerpt)
            if size >= PAGE:
                self._write(page, excerpts)
                page = ''
        if page:
            self._write(page, excerpts)

    def _excerpt(self, key: Key, _: object) -> tuple[Key, Excerpt | None]:
        try:
            return key, read_excerpt(self._medium, key[0], self._key, MANY)
        except Damaged:                 # whoever needs the file will find that too
            return key, None

    def _page_with_room(self, in_use: Iterable[Key]) -> str:
        """Pages are used again rather than removed, which the credentials may not allow."""
        sizes = Counter[str]()
        for place in filter(None, map(self._places.get, in_use)):
            sizes[place.page] += place.size
        pages = ('%s/%06d' % (FOLDER, number) for number in count())
        return next(page for page in pages if sizes[page] < PAGE / 2)

    def _write(self, page: str, excerpts: Page) -> None:
        salt, data = os.urandom(SALT), zlib.compress(msgpack.packb([*excerpts.items()]), 1)
        self._medium.put(page, salt + seal_of(salt, self._key).seal(LAYOUT, data))
        self._page.cache_clear()
        self._places.update(_places(page, excerpts))


def _places(page: str, excerpts: Page) -> dict[Key, Place]:
    """Leave out the files of a later release: opening them refuses the backup."""
    return {key: Place(page, _size(excerpt), summary_of(excerpt.summary, excerpt.format))
            for key, excerpt in excerpts.items() if excerpt.format <= FORMAT}


def _size(excerpt: Excerpt) -> int:
    return len(excerpt.summary) + sum(map(len, excerpt.index_frames or ()))
