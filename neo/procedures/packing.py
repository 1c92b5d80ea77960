"""`neoctl pack`: for who has no application that packs."""
import logging
import sys
import time
from contextlib import closing

from ZODB.POSException import StorageError
from ZODB.serialize import referencesf

from ..client.packing.pack import DAY
from ..client.tool_storages import WorkerStorage
from ..cluster.ids import moment
from ..protocol.limits import CLOCK_TOLERANCE
from ..protocol.packets import DescribeCluster
from ..runtime.ask import NoAnswer
from .consent import confirm
from .truncation import masters

COUNTED = 'blob chunks count as objects, but the bytes exclude the contents of blobs'
READ_BY_PEOPLE = logging.Formatter('%(message)s')
UNPACKED = 'the first transaction'


def pack(options, answers, tls):
    """Pack the cluster, with progress on stderr, and return `(JSON data, lines)`.  Raises Nothing,
    NoAnswer or Declined.  `tls` are further arguments of the storage."""
    description = answers(DescribeCluster())
    ahead = max(0, time.time() - description.clock - CLOCK_TOLERANCE) if description.clock else 0
    addresses = masters(description)
    handler = logging.StreamHandler(sys.stderr)
    handler.setFormatter(READ_BY_PEOPLE)
    logger = logging.getLogger('neo.client')
    logger.setLevel(logging.INFO)
    logger.addHandler(handler)
    try:
        with closing(WorkerStorage(addresses, description.cluster, wait_timeout=options.timeout,
                                   **tls)) as storage:
            seconds = time.time() - options.days * DAY      # the countdown must not move it
            before, after = map(moment, storage.internals.packer.limits(seconds))
            loss = storage.internals.packer.loss(seconds, 'use --days %s', ahead)
            if loss and not storage.isReadOnly():
                confirm(options, answers, lambda _: loss)
            garbage = storage.pack(seconds, referencesf, options.gc, options.dry_run)
        if garbage is not None and garbage.objects:
            logger.info(COUNTED)
    except StorageError as error:
        raise NoAnswer(error) from error
    finally:
        logger.removeHandler(handler)
    data = {} if garbage is None else garbage._asdict()
    output = lines(garbage, options.dry_run)
    if options.dry_run:
        data.update(undo_before=before, undo_after=after, warning=loss or None)
        output.append('undo reaches back to %s, and after this pack to %s'
                      % (before or UNPACKED, after or UNPACKED))
        if loss:
            output.append(loss)
    return data, output


def lines(garbage, dry_run):
    """What is printed at the end."""
    if garbage is None:
        return [] if dry_run else ['packed']
    if not dry_run:
        return ['packed: %d unreferenced objects removed, %d bytes' % garbage[:2]]
    return ['%d objects are unreferenced, %d bytes%s' % (
        *garbage[:2], ', such as ' * bool(garbage.oids) + ' '.join(
            ['%#x' % oid for oid in garbage.oids]))]
