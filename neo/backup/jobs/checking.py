"""Reading all files of a backup, and reporting any damage."""
import time
from collections.abc import Iterator
from contextlib import closing, contextmanager
from dataclasses import dataclass

from ...cli.console import Console
from ...cluster.formatting import count
from ...protocol.types import Bucket
from ..source.connector import Connector
from ..store.directory import Directory
from ..verifying import checking, report
from ..verifying.referenced import ReferencedBlobs
from .request import JobRequest, reading


@dataclass(frozen=True)
class CheckRequest(JobRequest):
    moved: tuple[Bucket, ...] = ()      # where referenced blobs are now

    def run(self, console: Console) -> int:
        with self.medium(console) as medium:
            directory = self.access.directory_on(medium)
            with inspecting(directory, console, self.moved) as inspection:
                return 0 if inspection.check() else 1


@dataclass(frozen=True)
class Inspection:
    """Describes a backup that is being read, and its problems."""
    directory: Directory
    referenced: ReferencedBlobs
    console: Console

    def check(self) -> bool:
        """Read everything, and return whether it is intact."""
        progress = self.console.progress
        of_blobs = checking.read_all(self.directory, progress)
        self.show_contents()
        problems = report.problems(self.directory) + of_blobs + self.referenced.check(progress)
        if not self.report(problems):
            return False
        self.console.show('nothing is damaged in %s' % count(len(self.directory.intact), 'file'))
        return True

    def show_contents(self) -> None:
        for line in *report.lines(self.directory, time.time()), *self.referenced.lines():
            self.console.show(line)

    def report(self, problems: list[str]) -> bool:
        """Name these problems, and their remedy.  Return whether all is well."""
        directory = self.directory
        if directory.current is None:
            problems = [*problems, 'no backup was completed']
        for problem in problems:
            self.console.notify(problem)
        if directory.damaged or any(branch.problem for branch in directory.branches):
            self.console.notify('replace these files from another copy, or %s'
                                % report.other_remedy(directory))
        return not problems


@contextmanager
def inspecting(directory: Directory, console: Console, moved: tuple[Bucket, ...] = (),
               connect: Connector | None = None) -> Iterator[Inspection]:
    """A cluster knows best where its referenced blobs are."""
    state = connect.state if connect else lambda: None
    with reading(directory, console), closing(ReferencedBlobs(directory, moved, state)) as blobs:
        yield Inspection(directory, blobs, console)
