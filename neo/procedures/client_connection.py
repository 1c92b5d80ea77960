"""How neoctl becomes a client of the cluster that an admin node has described."""
from collections.abc import Iterator
from contextlib import closing, contextmanager
from typing import Any

from ZODB.POSException import StorageError

from ..client.tool_storages import WorkerStorage
from ..cluster.addresses import readable
from ..cluster.monitoring.summary import Nothing
from ..copying.progress import Line
from ..inspection.snapshot import Snapshot
from ..protocol.packets import DescribeCluster
from ..protocol.types import ClusterState
from ..runtime.ask import NoAnswer
from .call import Call
from .identity import masters_of
from .progress import progress_line


def masters(description: DescribeCluster.Answer) -> str:
    """Return the addresses of the masters as a client expects them; raise Nothing."""
    found = masters_of(description)
    if description.primary is None or not found:
        raise Nothing(description.reason or 'there is no primary master')
    if description.table is None and description.state == ClusterState.RECOVERING:
        # A client might wait forever.
        raise Nothing('the cluster is not running: %s' % description.reason)
    return ' '.join(map(readable, found))


@contextmanager
def translated() -> Iterator[None]:
    try:
        yield
    except StorageError as error:
        raise NoAnswer(error) from error


@contextmanager
def connected(description: DescribeCluster.Answer, timeout: float, tls: dict[str, Any],
              read_only: bool = True) -> Iterator[WorkerStorage]:
    """Raises Nothing or NoAnswer.  `tls` holds further arguments for Storage."""
    with translated(), closing(WorkerStorage(
            masters(description), description.cluster, read_only=read_only, wait_timeout=timeout,
            **tls)) as storage:
        yield storage


@contextmanager
def snapshot_of(call: Call, holds_history: bool) -> Iterator[tuple[Snapshot, Line]]:
    """Yield the present state of the database, and a line for progress."""
    options = {**call.tls, 'cache_size': 0}
    with progress_line() as line, connected(call.describe(), call.options.timeout,
                                            options) as storage:
        yield Snapshot(storage.internals, holds_history), line
