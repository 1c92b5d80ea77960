"""Whole copy jobs in this process."""
from collections.abc import Callable
from contextlib import closing
from pathlib import Path
from typing import Any

from ...cli.console import Console, Stop
from ...copying.endpoints import Destination
from ...copying.filestorage.source import FileSource
from ...copying.filestorage.target import FileTarget
from ...copying.job import Job
from ...copying.kinds import source_at
from ...copying.plan import Plan
from .copies import silence
from .endpoints import give_up


class Deaf(Stop):
    def listen(self) -> None:
        """The signals of this process belong to pytest."""


def file_destination(path: str, blob_dir: str | None, console: Console) -> Destination:
    return Destination(lambda spool: FileTarget(path, blob_dir, console), path,
                       takes_blobs=blob_dir is not None)


def copy_to_file(source: Path | str, target: Path, notify: Callable[[str], None] = print,
                 **wishes: Any) -> Any:
    """Copy a path or a URI, and return the Report."""
    plan = Plan(**wishes)
    console = Console('test', silence(), Deaf(), notify, notify, give_up, print)
    opened = (FileSource(str(source), None, plan, console) if isinstance(source, Path)
              else source_at(source, plan, console))
    with closing(opened):
        return Job(opened, file_destination(str(target), None, console), console).run()
