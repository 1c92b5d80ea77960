"""A NEO cluster."""
from collections.abc import Callable, Iterable, Iterator
from contextlib import closing, contextmanager

from ...backup.restoring.restore import ClusterSide
from ...backup.source.source import Source
from ...backup.verifying.report import suspensions
from ...client.Storage import Storage
from ...cluster.table.incomplete import is_partial
from ...copying.cluster import NEOSide
from ...copying.readers import CopyReader, Reader
from ...protocol.types import Incomplete
from ..console import Console
from .base import Target, writing


class ClusterTarget(Target):
    """The cluster `name`, whose `masters` are given as on a command line."""

    is_cluster = True

    def __init__(self, name: str, masters: str, console: Console) -> None:
        self.name, self.masters, self._console = name, masters, console

    def reader(self) -> Reader:
        return CopyReader(self.side)

    def is_unfinished(self) -> bool:
        return is_partial(self.side.incomplete())

    def mark(self, reason: Incomplete) -> None:
        record_mark(self.side, reason, True)

    def unmark(self, reason: Incomplete, last: int) -> None:
        record_mark(self.side, reason, False)

    def suspensions(self) -> Iterable[str]:
        return suspensions(self.side.facts())


class ImportingCluster(ClusterTarget):
    """Is written and read back through a client that `connect` opens."""

    may_follow = True

    def __init__(self, name: str, masters: str, connect: Callable[[], Storage], future: bool,
                 console: Console) -> None:
        super().__init__(name, masters, console)
        self._connect, self._future = connect, future

    @contextmanager
    def open(self, spool: str) -> Iterator[None]:
        with writing(self.masters), closing(NEOSide(
                'cluster ' + self.name, self._connect(), self._console.unavailable,
                self._future)) as self.side:
            yield


class RestoredCluster(ClusterTarget):
    """Is read back as for a backup, and adopts the policies of its source."""

    def __init__(self, name: str, masters: str, connect: Callable[[], Source],
                 console: Console) -> None:
        super().__init__(name, masters, console)
        self._connect = connect

    @contextmanager
    def open(self, spool: str) -> Iterator[None]:
        with closing(ClusterSide(self._connect(), spool, self._console.unavailable)) as self.side:
            yield


def record_mark(side: NEOSide, reason: Incomplete, is_incomplete: bool) -> None:
    if reason is Incomplete.MIGRATION:
        side.report_migration(finished=not is_incomplete)
    else:
        side.mark_restore(is_incomplete)
