"""The commands of neoctl that use a bucket: `print blobs`, `blobs move` and `blobs check`."""
import time
from collections.abc import Callable, Iterator
from contextlib import closing, contextmanager

from ZODB.POSException import ReadOnlyError, StorageError

from ...client.blobs.bucket.prefix import BucketClient
from ...client.internals import Internals
from ...client.tool_storages import WorkerStorage
from ...cluster.formatting import duration, size_text
from ...cluster.ids import utc
from ...cluster.monitoring import summary
from ...cluster.monitoring.summary import Data, Nothing
from ...cluster.table.blob_settings import (bucket_of, forgotten_buckets, is_forgotten,
                                            live_buckets, pin_of, store_text, url_of)
from ...cluster.table.partition_table import read_only_text
from ...cluster.table.sites import IMPORTING
from ...copying.progress import MB, Line
from ...ctl import blobs
from ...jobs.blob_upkeep.checking import BucketCheck
from ...jobs.blob_upkeep.losses import Loss, loss_of
from ...jobs.blob_upkeep.moving import Move, Tally
from ...jobs.bucket_deletion import ownership, pins
from ...protocol.packets import DescribeCluster, DescribeSite
from ...protocol.types import BlobSettings, Bucket, Policies
from ...runtime.ask import NoAnswer
from .. import client_connection
from ..call import Call, Result
from ..top import progress_line


def settings_of(description: DescribeCluster.Answer) -> BlobSettings:
    """Raises Nothing."""
    if description.primary is None or description.table is None:
        raise Nothing(description.reason or 'the cluster has not been created yet')
    return Policies.of(description.table.policies).blobs


@contextmanager
def connected(call: Call, description: DescribeCluster.Answer,
              read_only: bool = True) -> Iterator[tuple[WorkerStorage, Line]]:
    """Yield a Storage, whose blob directory is temporary, and a line for progress."""
    with progress_line() as line, client_connection.connected(
            description, call.options.wait_timeout, call.tls, read_only) as storage:
        yield storage, line


def counter(line: Line) -> Callable[[str, int], None]:
    def show(what: str, number: int) -> None:
        if line.is_due():
            line.show('%d %s' % (number, what))
    return show


def loss_data(bucket: Bucket, loss: Loss) -> Data:
    return {'url': url_of(bucket), 'endpoint': bucket.endpoint or None, **loss._asdict(),
            'oids': ['%#x' % oid for oid in loss.oids]}


def _losses(storage: WorkerStorage, settings: BlobSettings, line: Line) -> list[Data]:
    """Return the forgotten prefixes that revisions still refer to."""
    losses = {bucket: loss_of(storage.internals, bucket.id, counter(line))
              for bucket in forgotten_buckets(settings)}
    return [loss_data(bucket, loss) for bucket, loss in losses.items() if loss != Loss()]


# -- print blobs ----------------------------------------------------------------------------------
def describe(call: Call) -> Result:
    options, description = call.options, call.describe()
    settings = settings_of(description)
    deletion = summary.policies(description).get('blob-grace')
    buckets = [_bucket(bucket, settings, description.cluster_id, options.timeout)
               for bucket in settings.buckets]
    found = {'blob_store': summary.blob_store(description), 'buckets': buckets,
             'deletion': deletion and {**deletion, 'suspended': settings.suspended or None}}
    return Result(found, blobs.lines(found), int(any(bucket['problem'] for bucket in buckets)))


def _bucket(bucket: Bucket, settings: BlobSettings, cluster_id: bytes | None,
            timeout: float) -> Data:
    found: Data = {
        'id': bucket.id.hex(), 'url': url_of(bucket), 'endpoint': bucket.endpoint or None,
        'current': bucket.id == settings.current, 'owner': None, 'pins': [], 'problem': None,
        'forgotten': is_forgotten(settings, bucket.id)}
    if found['forgotten']:
        return found
    try:
        with closing(BucketClient.of_cluster(bucket, timeout)) as client:
            owner = ownership.read(client)
            if owner is None:
                return {**found, 'problem': 'its object `owner` is missing: '
                        + ownership.RECLAIM % url_of(bucket)}
            if owner.bucket != bucket.id:
                return {**found, 'problem': ownership.wrong_owner_text(client)}
            found['owner'] = {'cluster': owner.cluster, 'cluster_id': owner.cluster_id.hex(),
                              'is_this_cluster': owner.cluster_id == cluster_id}
            last = [round.id for round in pins.rounds(client)[-1:]]
            found['pins'] = [{'name': pin.name, 'holder': pin.holder, 'time': utc(pin.modified),
                              'confirmed': pin.round in last if last else None}
                             for pin in pins.listed(client) if pin.name != pin_of(owner.cluster_id)]
    except StorageError as error:
        found['problem'] = 'its owner and pins cannot be read: %s' % error
    return found


# -- blobs check ----------------------------------------------------------------------------------
def check(call: Call) -> Result:
    options, description = call.options, call.describe()
    contents, settings = getattr(options, 'contents', False), settings_of(description)
    with connected(call, description) as (storage, line):
        done = BucketCheck(storage, live_buckets(settings), counter(line), contents).run()
        losses = _losses(storage, settings, line)
    unknown = done.others - {bucket.id for bucket in settings.buckets}
    unchecked = [{'url': url_of(bucket), 'reason': why} for bucket, why in done.unchecked.items()]
    unchecked += [
        {'url': 'the bucket with the id ' + id.hex(), 'reason': 'the cluster does not know its'
         ' location: add it with `neoctl set blob-store URL`'} for id in sorted(unknown)]
    found = {'objects': done.objects, 'bytes': done.bytes, 'contents': contents,
             'damaged': done.faults, 'forgotten': losses,
             'unchecked': unchecked,
             'faults': [{'url': fault.url, 'problem': fault.problem, 'revisions': [
                 {'oid': '%#x' % revision.oid, 'tid': '%#018x' % revision.tid,
                  'current': revision.is_current}
                 for revision in fault.revisions]} for fault in done.listed]}
    return Result(found, blobs.check_lines(found), int(bool(done.faults or unchecked)))


# -- blobs move -----------------------------------------------------------------------------------
def move(call: Call) -> Result:
    options, description = call.options, call.describe()
    settings_of(description)
    with connected(call, description, options.dry_run) as (storage, line):
        if not options.dry_run:
            _check_may_commit(storage.internals)
        moving = Move(storage, options.rate * MB, _progress(line))
        try:
            moving.count() if options.dry_run else moving.run()
        except (KeyboardInterrupt, ReadOnlyError, StorageError) as error:
            raise (KeyboardInterrupt if isinstance(error, KeyboardInterrupt) else NoAnswer)(
                '%s. Moved so far: %d. Run the same command to continue' % (
                    str(error).rstrip('.') or 'interrupted', moving.moved.blobs.total())) from error
        settings = storage.internals.table().policies.blobs
        found = {'setting': store_text(settings), 'dry_run': options.dry_run,
                 'moved': _places(moving.moved, settings), 'left': _places(moving.left, settings),
                 'older': _places(moving.older(), settings),
                 'forgotten': _losses(storage, settings, line),
                 'unreadable': [{'oid': '%#x' % oid, 'reason': why}
                                for oid, why in moving.unreadable.items()]}
    return Result(found, blobs.move_lines(found), int(bool(found['left']) and not options.dry_run))


def _check_may_commit(cluster: Internals) -> None:
    table = cluster.table()
    if table.read_only:
        raise Nothing(read_only_text(table))
    # Without a bucket nothing moves.
    if table.policies.blobs.buckets and cluster.ask(DescribeSite()).report.is_importing:
        raise Nothing(IMPORTING + ', and could not continue after a move: finish it first')


def _places(tally: Tally, settings: BlobSettings) -> list[Data]:
    return [{'place': url_of(bucket) if (bucket := bucket_of(settings, id)) else 'cluster',
             'blobs': number, 'bytes': tally.sizes[id]} for id, number in tally.blobs.items()]


def _progress(line: Line) -> Callable[[int, int], None]:
    began = time.monotonic()

    def show(done: int, total: int) -> None:
        nonlocal began
        if not done:                    # a pass begins
            began = time.monotonic()
        if line.is_due() and done:
            speed = done / max(time.monotonic() - began, 1e-3)
            line.show('%s of %s moved, %.1f MB/s, %s left' % (
                size_text(done), size_text(max(done, total)), speed / MB,
                duration(max(0, total - done) / speed)))
    return show
