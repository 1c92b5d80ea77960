"""A prefix of a bucket as the medium of a backup (docs/design/backup-files.md, "In a bucket").

An outage raises BucketUnavailable, and a refusal BucketRefused: neither is taken for damage."""
import errno
import os
import zlib
from collections.abc import Collection, Iterator
from contextlib import closing, contextmanager, suppress
from http import HTTPStatus

from ...bucket.prefix import BucketClient
from ...bucket.s3 import Refused
from ...client.exception import BucketRefused, MissingObject
from ...cluster.table.blob_settings import url_of
from ...protocol.limits import WAIT_TIMEOUT
from ...protocol.types import Bucket
from .coordination import Identity
from .file_locks import LOCK
from .interface import Listed, Medium, NewFile, Stream
from .leases import Leases
from .transfers import Download, Upload

PROFILE = 'neobackup'           # in the AWS configuration
TIMEOUT = WAIT_TIMEOUT


class Denied(PermissionError, BucketRefused):
    """The credentials, or Object Lock, do not allow this change."""


class BucketMedium(Medium):
    is_remote = True

    def __init__(self, bucket: Bucket, is_read_only: bool = False) -> None:
        self.client = BucketClient(bucket, TIMEOUT, profile=PROFILE)
        self.path = self.location = url_of(bucket)
        self.coordination = Leases(self.client, self._begin_writing, is_read_only)
        self.client.wait_for_outages(lambda: self.coordination.stop())

    def close(self) -> None:
        self.client.close()

    # -- reading ----------------------------------------------------------------------------------
    def files(self, folder: str = '', recursive: bool = False) -> Iterator[Listed]:
        return self._listed(folder and folder + '/', recursive)

    def _listed(self, start: str, recursive: bool) -> Iterator[Listed]:
        for found in self.client.list(start, recursive=recursive):
            yield Listed(found.key, found.size, found.modified,
                         '%s %d' % (found.etag, found.modified))

    def stat(self, name: str) -> Listed:
        """Unlike HEAD, a listing tells a missing object from a refusal and a missing bucket."""
        for found in self._listed(name, False):
            if found.name == name:
                return found
        raise self._missing(name)

    @contextmanager
    def open(self, name: str, start: int = 0, stop: int | None = None) -> Iterator[Stream]:
        def read(size: int) -> bytes:
            with self._existing(name):
                return download.read(size)
        with self._existing(name):
            download = Download(self.client, name, start, stop)
        with closing(download):
            yield Stream(download.size, read)

    @contextmanager
    def _existing(self, name: str) -> Iterator[None]:
        try:
            yield
        except MissingObject as error:
            raise self._missing(name) from error

    def _missing(self, name: str) -> FileNotFoundError:
        return FileNotFoundError(errno.ENOENT, os.strerror(errno.ENOENT), self.client.url(name))

    # -- changes ----------------------------------------------------------------------------------
    def create(self, folder: str = '', name: str | None = None) -> NewFile:
        return Upload(self.client, folder)

    def publish(self, files: Collection[NewFile] = (), folders: Collection[str] = ()) -> None:
        """Do nothing: a change is durable once the store has acknowledged it."""

    def put(self, name: str, data: bytes = b'') -> None:
        with self._permitted(name):
            self.client.put(name, data)

    def remove(self, name: str) -> None:
        with self._permitted(name):
            self.client.delete([name])

    def remove_all(self, names: Collection[str]) -> None:
        with self._permitted(''):
            self.client.delete(names)

    @contextmanager
    def _permitted(self, name: str) -> Iterator[None]:
        try:
            yield
        except Refused as error:
            if error.status != HTTPStatus.FORBIDDEN:
                raise
            url = self.client.url(name)
            raise Denied(errno.EACCES, str(error).removeprefix(url + ': '), url) from error

    # -- once this process is the only writer -----------------------------------------------------
    def _begin_writing(self) -> Identity:
        if not self.coordination.has_other_expiry:
            self._abort_abandoned_uploads()
        return self._identity()

    def _abort_abandoned_uploads(self) -> None:
        with suppress(BucketRefused):   # the expiry, or a lifecycle rule, may be allowed to
            for upload in list(self.client.unfinished()):
                is_of_nested_prefix = '/' in upload.key and not upload.key.startswith('blobs/')
                if not is_of_nested_prefix:
                    self.client.abort(upload)

    def _identity(self) -> Identity:
        """Neither the machine nor the endpoint counts: a store has many addresses.  A copy has
        another URL, or else the store has given its `lock` another time."""
        try:
            lock = self.stat(LOCK)
        except FileNotFoundError:
            self.put(LOCK, os.urandom(8).hex().encode())
            lock = self.stat(LOCK)
        incarnation = ('%s %s\n' % (self.location, lock.version)).encode()
        key = zlib.crc32(incarnation) or 1
        return Identity(key, 'backup-%08x' % key, 'backup ' + self.location)
