"""`neoctl blobs move`."""
import time
from collections.abc import Callable, Iterator
from typing import TYPE_CHECKING

from ...cli.progress import MB, Line
from ...cluster.formatting import count, duration, size_text
from ...cluster.monitoring.summary import Data, Nothing
from ...cluster.table.blob_settings import bucket_of, store_text, url_of
from ...cluster.table.partition_table import read_only_text
from ...cluster.table.sites import IMPORTING
from ...protocol.packets import DescribeSite
from ...protocol.types import BlobSettings
from ...runtime.ask import NoAnswer
from ..base.arguments import argument, flag, number
from ..base.command import ClusterCommand, Output, Result
from .common import blob_settings, forgotten_lines, forgotten_losses, scanning

if TYPE_CHECKING:
    from ...client.internals import Internals
    from ...jobs.blob_upkeep.moving import Move, Tally

RATE = 50                       # MB/s


class BlobsMove(ClusterCommand):
    name = 'blobs move'
    help = ('move existing blobs to where `blob-store` says, while applications keep running. After'
            ' an interruption, run it again')

    dry_run: bool = flag('-n', '--dry-run', help='only show what would move')
    rate: int = argument('--rate', type=number, metavar='MB/s', default=RATE,
                         help='average rate; 0 means no limit (default: %d)' % RATE)

    def preview(self) -> Output:
        found = self._move(dry_run=True)
        return Result(found, _lines(found))

    def run(self) -> Output:
        found = self._move(dry_run=False)
        return Result(found, _lines(found), int(bool(found['left'])))

    def _move(self, dry_run: bool) -> Data:
        from ZODB.POSException import ReadOnlyError, StorageError

        from ...jobs.blob_upkeep.moving import Move
        description = self.cluster.describe()
        blob_settings(description)        # it refuses a cluster that does not exist yet
        with scanning(self.cluster, description, read_only=dry_run) as (storage, line):
            if not dry_run:
                _check_may_commit(storage.internals)
            move = Move(storage, self.rate * MB, _progress(line))
            try:
                if dry_run:
                    move.count()
                else:
                    move.run()
            except KeyboardInterrupt as error:
                raise KeyboardInterrupt(_unfinished_text(error, move)) from error
            except (ReadOnlyError, StorageError) as error:
                raise NoAnswer(_unfinished_text(error, move)) from error
            settings = storage.internals.table().policies.blobs
            return {'setting': store_text(settings),
                    'dry_run': dry_run,
                    'moved': _places(move.moved, settings),
                    'left': _places(move.left, settings),
                    'older': _places(move.older(), settings),
                    'forgotten': forgotten_losses(storage, settings, line),
                    'unreadable': [{'oid': '%#x' % oid, 'reason': why}
                                   for oid, why in move.unreadable.items()]}


def _check_may_commit(cluster: 'Internals') -> None:
    table = cluster.table()
    if table.read_only:
        raise Nothing(read_only_text(table))
    # Without a bucket nothing moves.
    if table.policies.blobs.buckets and cluster.ask(DescribeSite()).report.is_importing:
        raise Nothing(IMPORTING + ', and could not continue after a move: finish it first')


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


def _unfinished_text(error: BaseException, move: 'Move') -> str:
    reason = str(error).rstrip('.') or 'interrupted'
    return '%s. Moved so far: %d. Run the same command to continue' % (
        reason, move.moved.blobs.total())


def _places(tally: 'Tally', settings: BlobSettings) -> list[Data]:
    places = []
    for id, blobs in tally.blobs.items():
        bucket = bucket_of(settings, id)
        place = url_of(bucket) if bucket else 'cluster'
        places.append({'place': place, 'blobs': blobs, 'bytes': tally.sizes[id]})
    return places


def _lines(found: Data) -> Iterator[str]:
    yield found['setting']
    yield from forgotten_lines(found['forgotten'])
    for total in found['moved']:
        yield 'moved %s from %s' % _amount_and_place(total, 'blob')
    for blob in found['unreadable']:
        yield 'blob %(oid)s cannot be read: %(reason)s' % blob
    for total in found['left']:
        if found['dry_run']:
            yield 'would move %s from %s' % _amount_and_place(total, 'blob')
        else:
            yield 'could not move %s from %s: run this command again' % _amount_and_place(
                total, 'blob')
    if not found['left']:
        are_some_lost = any(loss['blobs'] for loss in found['forgotten'])
        yield 'all %s blobs are where they belong' % ('other' if are_some_lost else 'current')
    for total in found['older']:
        yield 'history keeps %s in %s until a pack' % _amount_and_place(total, 'older revision')


def _amount_and_place(total: Data, noun: str) -> tuple[str, str]:
    amount = '%s (%s)' % (count(total['blobs'], noun), size_text(total['bytes']))
    place = 'the cluster' if total['place'] == 'cluster' else total['place']
    return amount, place
