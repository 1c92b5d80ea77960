"""Sources and targets for tests of a single transfer.  `wishes` are fields of the Plan."""
import io
import os
from collections.abc import Callable
from functools import partial
from typing import Any

from ...backup.source.source import BackupClient
from ...backup.store.branches import Branch
from ...backup.store.directory import Directory
from ...backup.verifying.referenced import ReferencedBlobs
from ...cli.console import Console, Stop
from ...cli.progress import Progress
from ...copying.backup.blob_search import BlobSearch
from ...copying.backup.bucket_search import BucketSearch
from ...copying.backup.source import BackupSource
from ...copying.cluster.restored import RestoredCluster
from ...copying.cluster.source import ClusterSource
from ...copying.cluster.target import ClusterTarget
from ...copying.endpoints import Destination, Target
from ...copying.filestorage.source import FileSource
from ...copying.filestorage.target import FileTarget
from ...copying.kinds import cluster_source, source_at, target_at
from ...copying.plan import Plan
from ...copying.transfers.base import never
from ...copying.transfers.state import StateCopy
from ...copying.zodb.iterated import IteratedSource
from ...copying.zodb.source import StorageSource
from ...copying.zodb.target import StorageTarget
from ...copying.zodb.uris import OpenStorage


def give_up(error: Exception) -> None:
    raise error


def quiet_console(unavailable: Callable[[Exception], None] = give_up) -> Console:
    return Console('test', Progress(io.StringIO()), Stop(), print, print, unavailable, print)


def file_source(path: str, blob_dir: str | None = None, **wishes: Any) -> FileSource:
    return FileSource(path, blob_dir, Plan(**wishes), quiet_console())


def file_target(path: str, blob_dir: str | None = None) -> FileTarget:
    return FileTarget(path, blob_dir, quiet_console())


def storage_source(name: str, storage: Any, **wishes: Any) -> StorageSource:
    return StorageSource(OpenStorage(name, storage), Plan(**wishes), quiet_console())


def storage_target(name: str, storage: Any) -> StorageTarget:
    return StorageTarget(OpenStorage(name, storage), quiet_console())


def uri_source(uri: str, **wishes: Any) -> Any:
    return source_at(uri, Plan(**wishes), quiet_console())


def uri_target(uri: str) -> Any:
    return target_at(uri, Plan(), quiet_console())


def client_source(name: str, storage: Any, **wishes: Any) -> ClusterSource:
    return cluster_source(OpenStorage(name, storage), Plan(**wishes), quiet_console())


def client_target(name: str, storage: Any) -> ClusterTarget:
    return ClusterTarget(OpenStorage(name, storage), quiet_console(print))


def restored_cluster(storage: Any, spool: str,
                     unavailable: Callable[[Exception], None] = give_up) -> RestoredCluster:
    return RestoredCluster(BackupClient('test', storage), '', quiet_console(unavailable), spool)


def backup_source(directory: Directory, branch: Branch, point: int, spool: str,
                  **wishes: Any) -> BackupSource:
    """Return it surveyed."""
    plan = Plan(**wishes)
    buckets = BucketSearch(ReferencedBlobs(directory), print)
    blobs = BlobSearch(directory, buckets, plan.lost_blobs, plan.standby)
    source = BackupSource(directory, branch, point, True, blobs, plan, quiet_console())
    source.survey(spool, Destination(partial(file_target, os.devnull), None))
    return source


def state_copy(source: IteratedSource, target: Target, spool: str,
               stop: Callable[[], bool] = never) -> StateCopy:
    source.prepare_state(spool)
    return StateCopy(source, target, spool, Progress(io.StringIO()), stop)
