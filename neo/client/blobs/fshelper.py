"""`Storage.fshelper`: where the files of blobs are, for add-ons that were written for ZEO."""
import os
from collections.abc import Callable

from ZODB.blob import FilesystemHelper
from ZODB.utils import u64

from .directory import LAYOUT, BlobDir


class Layout:
    """Gives paths relative to the blob directory; `place(oid, tid)` gives absolute ones."""

    def __init__(self, directory: BlobDir, place: Callable[[int, int], str]) -> None:
        self._directory, self._place = directory, place

    def oid_to_path(self, oid: bytes) -> str:
        """Return the directory of this object's files, which other objects share."""
        return os.path.dirname(self.getBlobFilePath(oid, bytes(8)))

    def getBlobFilePath(self, oid: bytes, tid: bytes) -> str:
        """Return the path that the file has once `loadBlob` has fetched it."""
        return os.path.relpath(self._place(u64(oid), u64(tid)), self._directory.path)


class BlobHelper(FilesystemHelper):
    """Paths are looked up at each use, since a forked process has other ones."""

    layout_name = LAYOUT

    def __init__(self, directory: BlobDir, place: Callable[[int, int], str]) -> None:
        self._directory = directory
        self.layout = Layout(directory, place)

    @property
    def base_dir(self) -> str:
        return os.path.join(self._directory.path, '')

    @property
    def temp_dir(self) -> str:
        return str(self._directory.temporary())
