"""`neoctl pack`: for who has no application that packs."""
import logging
import sys
import time
from contextlib import closing

from ZODB.POSException import StorageError
from ZODB.serialize import referencesf

from ..client.tool_storages import WorkerStorage
from ..runtime.ask import NoAnswer
from .truncation import masters

DAY = 86400
COUNTED = 'blob chunks count as objects, but the bytes exclude the contents of blobs'
READ_BY_PEOPLE = logging.Formatter('%(message)s')


def pack(description, timeout, days, gc, dry_run, tls):
    """Pack the cluster of this answer to DescribeCluster; says on stderr how it goes.  Gives what
    `Storage.pack` gives; raises Nothing and NoAnswer.  `tls` are further arguments for it."""
    addresses = masters(description)
    handler = logging.StreamHandler(sys.stderr)
    handler.setFormatter(READ_BY_PEOPLE)
    logger = logging.getLogger('neo.client')
    logger.setLevel(logging.INFO)
    logger.addHandler(handler)
    try:
        with closing(WorkerStorage(addresses, description.cluster, wait_timeout=timeout,
                                   **tls)) as storage:
            garbage = storage.pack(time.time() - days * DAY, referencesf, gc, dry_run)
        if garbage is not None and garbage.objects:
            logger.info(COUNTED)
        return garbage
    except StorageError as error:
        raise NoAnswer(error) from error
    finally:
        logger.removeHandler(handler)


def lines(garbage, dry_run):
    """What is printed at the end."""
    if garbage is None:
        return ['packed']
    if not dry_run:
        return ['packed: %d unreferenced objects removed, %d bytes' % garbage[:2]]
    return ['%d objects are unreferenced, %d bytes%s' % (
        *garbage[:2], ', such as ' * bool(garbage.oids) + ' '.join(
            ['%#x' % oid for oid in garbage.oids]))]


def data(garbage):
    """The same for programs."""
    return {} if garbage is None else garbage._asdict()
