"""What the requests of all jobs have in common."""
from abc import ABC, abstractmethod
from collections.abc import Iterator
from contextlib import closing, contextmanager
from dataclasses import dataclass

from ...cli.console import Console
from ..access import Access, medium_at
from ..location import Location
from ..medium.interface import Medium
from ..saving.appending import Copying
from ..source.connector import Connector
from ..source.source import State
from ..store.directory import Directory
from ..verifying import report


@dataclass(frozen=True)
class JobRequest(ABC):
    """`location` is one backup."""
    location: Location
    access: Access

    @abstractmethod
    def run(self, console: Console) -> int:
        """Do the job.  Return 0, or 1 if it has reported problems of the backup.  Raises Declined,
        MigrationError, POSError, TransientError, OSError or ValueError."""

    @property
    def changes_backup(self) -> bool:
        return False

    @contextmanager
    def medium(self, console: Console) -> Iterator[Medium]:
        with closing(medium_at(self.location, self.access.endpoint)) as medium:
            medium.coordination.notify = console.notify
            medium.coordination.stop = console.stop
            yield medium


@contextmanager
def reading(directory: Directory, console: Console) -> Iterator[None]:
    with directory.reading():
        for warning in report.warnings(directory):
            console.notify(warning)
        yield


def own_state(directory: Directory, connect: Connector, console: Console) -> State:
    """Return the state of the cluster.  Raises BackupError if the backup is of another one."""
    source = connect()
    with closing(source.storage):
        return Copying(directory, source, console.notify, console.stop).read_state()


def refuse_other_cluster(directory: Directory, connect: Connector, console: Console) -> None:
    """Call this before taking a lock: in a bucket, even that writes."""
    if directory.medium.is_remote:
        directory.inspect()
        if directory.branches or directory.claims:
            own_state(directory, connect, console)
