"""A FileStorage."""
import os
from collections.abc import Iterator
from contextlib import closing, contextmanager

from ...backup.restoring.restore import FileSide
from ...copying.filestorage import NewFileSide
from ...copying.readers import IndexReader, Reader
from ...disk import make_directories
from .base import Target, writing


class FileTarget(Target):

    is_file = True

    def __init__(self, path: str, blob_dir: str | None) -> None:
        self._path, self._blob_dir = path, blob_dir
        self.takes_blobs = blob_dir is not None

    @contextmanager
    def open(self, spool: str) -> Iterator[None]:
        with writing(self._path), closing(self._open(spool)) as self.side:
            yield

    def _open(self, spool: str) -> NewFileSide:
        return NewFileSide(self._path, self._blob_dir)

    def reader(self) -> Reader:
        return IndexReader(self.side.storage)


class RestoredFile(FileTarget):
    """Is read back as a backup is, and gets its directory if that is missing."""

    def _open(self, spool: str) -> NewFileSide:
        make_directories(os.path.dirname(os.path.abspath(self._path)))
        return FileSide(self._path, self._blob_dir, spool)
