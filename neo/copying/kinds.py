"""Chooses the kind of an endpoint by what its URI turns out to open, and the transfer by the kinds
of both endpoints.  The job and the other transfers then need only the contract."""
from collections.abc import Callable
from contextlib import ExitStack

from ..backup.saving.restored_from import with_record
from ..cli.console import Console
from ..client.internals import Internals
from ..client.Storage import Storage
from .backup.into_cluster import ClusterRestore
from .backup.restore import Restore, StateRestore
from .backup.source import BackupSource
from .cluster.restored import RestoredCluster
from .cluster.source import ClusterSource
from .cluster.state import DirectClusterSource
from .cluster.target import ClusterTarget
from .endpoints import Source, Target
from .plan import Plan, Verification
from .room import blob_cache_size
from .transfers.base import Transfer
from .transfers.history import HistoryCopy
from .transfers.history_free import HistoryFreeExport
from .transfers.state import StateCopy
from .zodb.pgjsonb import PGJsonbSource
from .zodb.source import StorageSource
from .zodb.target import StorageTarget
from .zodb.uris import OpenStorage, open_for_reading, open_for_writing


def source_at(uri: str, plan: Plan, console: Console) -> Source:
    """A cluster is recognized behind any wrapper."""
    opened = open_for_reading(uri, plan.checks_oids)
    if isinstance(getattr(opened.storage, 'internals', None), Internals):
        opened.storage.internals.blobs.folder.keep_within(blob_cache_size())
        return cluster_source(opened, plan, console)
    if 'pgjsonb' in opened.kinds:
        return PGJsonbSource(opened, plan, console)
    return StorageSource(opened, plan, console)


def cluster_source(opened: OpenStorage, plan: Plan, console: Console) -> ClusterSource:
    if isinstance(opened.storage, Storage):
        return DirectClusterSource(opened, plan, console)
    return ClusterSource(opened, plan, console)     # only the wrapper can read the records


def target_at(uri: str, plan: Plan, console: Console) -> Target:
    """Only a cluster without a wrapper adopts facts and marks."""
    opened = open_for_writing(uri)
    with ExitStack() as on_error:
        on_error.callback(opened.close)
        storage = opened.storage
        target: Target
        # A standby can adopt nothing, but it can be compared.
        if isinstance(storage, Storage) and not storage.internals.table().follows:
            target = ClusterTarget(opened, console, future=plan.future)
        else:
            target = StorageTarget(opened, console)
        on_error.pop_all()
    return target


def transfer_between(source: Source, target: Target, spool: str, console: Console,
                     mark: Callable[[], None]) -> Transfer:
    """Return the algorithm for the plan of the source.  It calls `mark` before it writes."""
    if isinstance(source, BackupSource):
        return _restore(source, target, spool, console, mark)
    to_check = source.plan.verification is Verification.READ_BACK
    if not source.plan.history:
        return StateCopy(source, target, spool, console.progress, console.stop, to_check, mark)
    kind = HistoryCopy if target.keeps_history else HistoryFreeExport
    return kind(source, target, console.progress, console.stop, to_check=to_check, on_copy=mark)


def _restore(source: BackupSource, target: Target, spool: str, console: Console,
             mark: Callable[[], None]) -> Transfer:
    if isinstance(target, RestoredCluster):
        mark = with_record(mark, target.client.ask, source.branch, source.point)
    if not source.plan.history:
        return StateRestore(source, target, spool, console.progress, console.stop, on_copy=mark)
    if isinstance(target, RestoredCluster):
        return ClusterRestore(source, target, console.progress, console.stop, on_copy=mark)
    return Restore(source, target, console.progress, console.stop, on_copy=mark)
