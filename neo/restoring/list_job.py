"""`--list`: what a backup has, and which times a restore finds in it and in the earlier ones."""
from contextlib import closing
from dataclasses import dataclass

from ..backup.jobs.checking import inspecting
from ..backup.jobs.request import JobRequest
from ..backup.store.directory import Directory
from ..backup.verifying import checking, report
from ..cli.console import Console
from .backups import Backups, described
from .overview import overview


@dataclass(frozen=True)
class ListRequest(JobRequest):

    def run(self, console: Console) -> int:
        with self.medium(console) as medium:
            directory = self.access.directory_on(medium)
            with inspecting(directory, console) as inspection:
                of_blobs = checking.find_missing(directory, directory.contents.marked())
                inspection.show_contents()
                self._show_times(directory, console)
                return 0 if inspection.report(report.problems(directory) + of_blobs) else 1

    def _show_times(self, directory: Directory, console: Console) -> None:
        with closing(Backups(self.access, console)) as backups:
            earlier = backups.earlier(self.location, directory)
            for line in overview([*earlier, described(self.location, directory)]):
                console.show(line)
