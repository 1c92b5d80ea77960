"""What the commands for blobs share."""
from collections.abc import Callable, Iterator
from contextlib import contextmanager
from typing import TYPE_CHECKING

from ...cli.progress import Line, progress_line
from ...cluster.formatting import count, size_text
from ...cluster.monitoring.summary import Data, Nothing
from ...cluster.table.blob_settings import forgotten_buckets, url_of
from ...protocol.packets import DescribeCluster
from ...protocol.types import BlobSettings, Bucket, Policies
from ..base.connection import Connection

if TYPE_CHECKING:
    from ...client.tool_storages import WorkerStorage
    from ...jobs.blob_upkeep.losses import Loss

SHOWN = 10                      # oids in a line


def blob_settings(description: DescribeCluster.Answer) -> BlobSettings:
    """Raises Nothing."""
    if description.primary is None or description.table is None:
        raise Nothing(description.reason or 'the cluster has not been created yet')
    return Policies.of(description.table.policies).blobs


@contextmanager
def scanning(cluster: Connection, description: DescribeCluster.Answer,
             read_only: bool = True) -> Iterator[tuple['WorkerStorage', Line]]:
    """Yield a Storage for long work, whose blob directory is temporary, and a line for progress."""
    with progress_line() as line:
        with cluster.client(description, read_only, cluster.wait_timeout) as storage:
            yield storage, line


def counter(line: Line) -> Callable[[str, int], None]:
    def show(what: str, number: int) -> None:
        if line.is_due():
            line.show('%d %s' % (number, what))
    return show


def location_text(bucket: Data) -> str:
    return ' at '.join(filter(None, [bucket['url'], bucket['endpoint']]))


def forgotten_losses(storage: 'WorkerStorage', settings: BlobSettings, line: Line) -> list[Data]:
    """Return the forgotten prefixes that revisions still refer to."""
    from ...jobs.blob_upkeep.losses import Loss, loss_of
    losses = []
    for bucket in forgotten_buckets(settings):
        loss = loss_of(storage.internals, bucket.id, counter(line))
        if loss != Loss():
            losses.append(loss_data(bucket, loss))
    return losses


def forgotten_lines(losses: list[Data]) -> list[str]:
    return ['lost with the forgotten %s: %s' % (location_text(loss), loss_text(loss))
            for loss in losses]


def loss_data(bucket: Bucket, loss: 'Loss') -> Data:
    return {'url': url_of(bucket), 'endpoint': bucket.endpoint or None, **loss._asdict(),
            'oids': ['%#x' % oid for oid in loss.oids]}


def loss_text(loss: Data) -> str:
    oids = loss['oids'][:SHOWN]
    if loss['blobs'] > SHOWN:
        oids.append('…')
    text = count(loss['blobs'], 'current blob')
    if oids:
        text += ' (%s: %s)' % (size_text(loss['bytes']), ', '.join(oids))
    return '%s and %s' % (text, count(loss['older_revisions'], 'older revision'))
