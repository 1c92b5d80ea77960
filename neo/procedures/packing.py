"""`neoctl pack`: for who has no application that packs."""
import logging
import sys
import time
from contextlib import suppress

from ZODB.serialize import referencesf

from ..client.packing.pack import DAY
from ..client.tool_storages import WorkerStorage
from ..cluster.ids import LAST_BACKUP, moment
from ..ctl.losses import bypassed_copy
from ..protocol.limits import CLOCK_TOLERANCE
from ..protocol.packets import DescribeCluster, DescribeHolds
from ..protocol.types import HoldKind
from ..runtime.ask import Unsupported
from .call import Call, Result, Risk
from .client_connection import connected
from .progress import progress_line

COUNTED = 'blob chunks count as objects, but the bytes exclude the contents of blobs'
UNPACKED = 'the first transaction'


def survey(call):
    description = call.describe()
    ahead = max(0, time.time() - description.clock - CLOCK_TOLERANCE) if description.clock else 0
    logging.getLogger('neo.client').setLevel(logging.INFO)      # it logs the progress
    call.cleanup.enter_context(progress_line())
    storage = call.cleanup.enter_context(
        connected(description, call.options.timeout, call.tls, read_only=False))
    seconds = time.time() - call.options.days * DAY     # the countdown must not move it
    limits = storage.internals.packer.limits(seconds)
    loss = storage.internals.packer.loss(seconds, 'use --days %s', ahead)
    unsaved = unsaved_history(call, description, storage, *limits)
    endangered = bypassed_copy(description)
    if endangered and call.options.yes and not call.options.dry_run:
        print('neoctl: ' + endangered, file=sys.stderr)     # a script cannot have expected this
    loss = '; '.join(filter(None, [loss, unsaved, endangered]))
    call.found = storage, seconds, limits, loss
    if loss and not storage.isReadOnly():
        yield Risk(lambda _: loss)


def unsaved_history(call: Call, description: DescribeCluster.Answer, storage: WorkerStorage,
                    packed: int, tid: int) -> str:
    """Describe what a pack up to `tid` removes before a backup has it, or return ''."""
    saved = []
    if description.backup and description.backup.last:
        saved.append((description.backup.last.tid, 'the last backup'))
    with suppress(Unsupported):         # NEO 2.2 knows only the last one
        saved += [(holder.copied, 'the backup ' + holder.name)
                  for holder in call.ask(DescribeHolds()).holders
                  if holder.kind == HoldKind.BACKUP and holder.copied and holder.id != LAST_BACKUP]
    end, name = min(saved, default=(tid, ''))
    if not storage.internals.packer.has_commits(max(packed, end), tid):
        return ''
    return ('this pack removes the history up to %s, but %s ends at %s. To keep that history, back'
            ' up first' % (moment(tid), name, moment(end) or 'an empty database'))


def pack(call):
    options = call.options
    storage, seconds, limits, loss = call.found
    garbage = storage.pack(seconds, referencesf, options.gc, options.dry_run)
    if garbage is not None and garbage.objects:
        print(COUNTED, file=sys.stderr)
    data = {} if garbage is None else garbage._asdict()
    output = lines(garbage, options.dry_run)
    if options.dry_run:
        before, after = map(moment, limits)
        data.update(undo_before=before, undo_after=after, warning=loss or None)
        output.append('undo reaches back to %s, and after this pack to %s'
                      % (before or UNPACKED, after or UNPACKED))
        if loss:
            output.append(loss)
    return Result(data, output, indent=None)


def lines(garbage, dry_run):
    """What is printed at the end."""
    if garbage is None:
        return [] if dry_run else ['packed']
    if not dry_run:
        return ['packed: %d unreferenced objects removed, %d bytes' % garbage[:2]]
    return ['%d objects are unreferenced, %d bytes%s' % (
        *garbage[:2], ', such as ' * bool(garbage.oids) + ' '.join(
            ['%#x' % oid for oid in garbage.oids]))]
