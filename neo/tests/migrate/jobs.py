"""Whole copy jobs in this process."""
from collections.abc import Callable
from contextlib import closing
from pathlib import Path
from typing import Any

from ...copy_job.console import Console, Stop
from ...copy_job.job import Job
from ...copy_job.plan import Plan
from ...copy_job.sources.file import FileSource
from ...copy_job.sources.uri import open_uri
from ...copy_job.targets.file import FileTarget
from .copies import silence


class Deaf(Stop):
    def listen(self) -> None:
        """The signals of this process belong to pytest."""


def give_up(error: Exception) -> None:
    raise error


def copy_to_file(source: Path | str, target: Path, notify: Callable[[str], None] = print,
                 **wishes: Any) -> Any:
    """Copy a path or a URI, and return the Report."""
    plan = Plan(**wishes)
    console = Console('test', silence(), Deaf(), notify, notify, give_up, print)
    opened = (FileSource(str(source), None, plan, console) if isinstance(source, Path)
              else open_uri(source, plan, console))
    with closing(opened):
        return Job(plan, opened, FileTarget(str(target), None), console).run()
