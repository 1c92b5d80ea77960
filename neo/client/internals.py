"""The interface between a Storage and NEO's own programs.  It may change with each release."""
from collections.abc import Callable, Iterator
from dataclasses import dataclass
from functools import partial
from typing import Any

from ..cluster.table.partition_table import PartitionTable
from .blobs.transfer import Blobs
from .commit.commits import Commits
from .core.operation import Operation
from .core.primary_requests import Question
from .history.history import History
from .history.iteration import Asked, merged
from .importing.imports import Imports
from .load.reads import Reads
from .packing.pack import Packer
from .session.access import Access


@dataclass
class Internals:
    """`Storage.internals`: what jobs and copying tools need beyond the API of applications."""

    access: Access
    history: History
    reads: Reads
    commits: Commits
    blobs: Blobs
    imports: Imports
    packer: Packer
    protection: Any             # the certificates or the secret for the first site, or None

    def table(self) -> PartitionTable:
        """Return the committed partition table."""
        return self.history.table()

    def sync(self) -> int:
        """Ask the primary for the last tid.  The table is then at least as new."""
        return self.access.run(lambda core: core.sync())

    def measure(self) -> tuple[int, int]:
        """Return the current `(objects, bytes)`.  Unlike `len` and `getSize`, wait for the cluster
        or raise ClusterUnavailable."""
        objects, size, _used = self.access.run(lambda core: core.measure())
        return objects, size

    def ask(self, request: Any) -> Any:
        """Return the primary's answer to a request that can be repeated."""
        return self.access.run(lambda core: core.attempt(Question(request)))

    def run(self, operation: Callable[..., Operation], *args: Any) -> Any:
        """Return the result of `operation(*args)`, which is created again after a lost session."""
        return self.access.run(lambda core: core.attempt(operation(*args)))

    def scan(self, fetch: Any, position: Any,
             partitions: tuple[int, ...] | None = None) -> Iterator[Any]:
        """Return the items of these partitions, or of all, in order (history/iteration.py)."""
        groups = [partitions] if partitions else self.history.groups()
        return merged(partial(Asked, self.access), groups, fetch, position)
