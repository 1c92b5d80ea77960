"""A backup never shares a prefix with blobs: whatever clears or expires one would hit the other.

A store has many addresses, so its objects decide, as far as the credentials can read them."""
import os
from collections.abc import Iterable
from contextlib import suppress
from pathlib import Path

from ...bucket.prefix import BucketClient
from ...client.exception import BucketRefused
from ...cluster.table.blob_settings import overlap, url_of
from ...disk import is_file
from ...jobs.bucket_deletion import ownership
from ...protocol.types import Bucket
from ..medium.bucket import BucketMedium
from ..medium.file_locks import LOCK
from ..medium.interface import Medium
from .contents import BLOBS
from .errors import BackupError
from .file_format import Extent, Name

SQLITE = b'SQLite format 3\0'
OWN_DIRECTORY = 'give the backup a directory of its own, preferably on another disk'


def _refuse_live_data(path: str) -> None:
    """Raise BackupError if a new backup would be among the files of a database."""
    directory = Path(path).resolve()
    # A restore has moved an earlier backup aside, and left the operator's own files.
    if any(directory.glob('*.neobackup')) or any(directory.glob('earlier-*/*.neobackup')):
        return
    if any(os.path.exists(parent / '.layout') for parent in (directory, *directory.parents)):
        raise BackupError('%s belongs to a blob directory: %s' % (path, OWN_DIRECTORY))
    for file in directory.glob('*'):
        if _is_sqlite(file):
            raise BackupError('%s holds the database %s: %s' % (path, file.name, OWN_DIRECTORY))


def _is_sqlite(path: Path) -> bool:
    with suppress(OSError):
        if is_file(path):
            with path.open('rb') as file:
                return file.read(len(SQLITE)) == SQLITE
    return False


def refuse_any_blobs(medium: Medium) -> None:
    """Raise BackupError if any cluster has its blobs at or above the backup, or below a new one.
    It is not among the blobs of another backup either, which would remove its files."""
    if not isinstance(medium, BucketMedium):
        _refuse_live_data(medium.path)
        return
    client = medium.client
    for prefix in client, *client.parents():
        _refuse_owned(medium, prefix)
        parent, _, name = prefix.bucket.prefix.rpartition('/')
        if parent and name == BLOBS and _is_backup(outer := client.at(parent)):
            raise BackupError('%s belongs to the backup %s: use another prefix'
                              % (url_of(prefix.bucket), url_of(outer.bucket)))
    for listed in () if medium.exists(LOCK) else client.list():
        folder, _, name = listed.key.rpartition('/')
        if folder and name == ownership.OWNER:
            _refuse_owned(medium, client.at('%s/%s' % (client.bucket.prefix, folder)))


def refuse_blobs_of_cluster(medium: Medium, buckets: Iterable[Bucket]) -> None:
    """Raise BackupError if the backup overlaps one of these prefixes."""
    if not isinstance(medium, BucketMedium):
        return
    backup = medium.client.bucket
    for bucket in buckets:
        if backup.endpoint and overlap(backup, bucket):
            raise _overlap_error(medium, bucket, 'this cluster')
        if overlap(backup, bucket._replace(endpoint=backup.endpoint)):
            _refuse_owned(medium, medium.client.at(bucket.prefix))


def _refuse_owned(medium: Medium, prefix: BucketClient) -> None:
    with suppress(BucketRefused):
        if owner := ownership.read(prefix):
            raise _overlap_error(medium, prefix.bucket, 'cluster ' + owner.cluster)


def _overlap_error(medium: Medium, bucket: Bucket, cluster: str) -> BackupError:
    return BackupError('%s overlaps %s, where %s keeps its blobs: give the backup another prefix,'
                       ' preferably in another bucket' % (medium.path, url_of(bucket), cluster))


def backup_around(client: BucketClient) -> Bucket | None:
    """Return the prefix of a backup that is this one, or contains it."""
    for prefix in client, *client.parents():
        if _is_backup(prefix):
            return prefix.bucket
    return None


def _is_backup(prefix: BucketClient) -> bool:
    with suppress(BucketRefused):
        keys = (listed.key for start in (LOCK, '0')
                for listed in prefix.list(start, recursive=False))
        return any(key == LOCK or Extent.parse(key) or Name.parse(key) for key in keys)
    return False
