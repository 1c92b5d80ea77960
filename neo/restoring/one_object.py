"""`--object`: committing an earlier state of one object, while the site runs."""
from contextlib import closing

from ZODB.POSException import ConflictError

from ..backup.source.connector import Connector
from ..backup.store.errors import BackupError, Damaged, DamagedContent
from ..backup.store.file_format import LOST_RECORD
from ..backup.verifying import report
from ..cli.identity import outline
from ..client.blobs.temporary_directory import spool_directory
from ..cluster.formatting import count, printable
from ..cluster.ids import tid_text
from ..copying.backup.objects import ObjectRestore
from ..copying.backup.source import BackupSource
from ..protocol.types import MAX_TID
from .catalog import Point
from .copier import Copier


def restore_object(copier: Copier, point: Point, oid: int, connect: Connector) -> str:
    """Return the result in one line.  Raises BackupError, or Declined."""
    source = copier.source(point)
    for warning in report.lost_settings(source.directory):
        copier.console.notify(warning)
    if gap := source.gap():
        copier.console.notify(gap.warning)
    while True:
        try:
            with spool_directory() as spool:
                return _attempt(copier, source, oid, connect, spool)
        except DamagedContent as error:
            source.recover(error)
        except Damaged as error:
            raise copier.incomplete(error, point, source)


def _attempt(copier: Copier, source: BackupSource, oid: int, connect: Connector, spool: str) -> str:
    branch, point = source.branch, source.point
    console = copier.console
    is_preview = copier.options.dry_run
    cluster = connect(read_only=is_preview)
    with closing(cluster.storage):
        cluster.read_state()            # before the long part
        console.progress.start('reading', 0, None, False)
        restore = ObjectRestore(source.directory, branch, point, cluster, spool,
                                lambda done: console.progress.update(done, done), source.blobs)
        restore.plan(oid)
        console.progress.clear()
        serials = dict.fromkeys(restore.lost, 0)
        serials.update({number: wanted.tid for number, wanted in restore.wanted.items()})
        source.accept_losses([loss for loss in branch.losses(point) if loss.kind == LOST_RECORD
                              and loss.tid > serials.get(loss.oid, MAX_TID)])
        for number, wanted in restore.wanted.items():
            print('%#x  %s  %s, as of %s' % (
                number, printable(wanted.class_name or '?'),
                'replaced' if wanted.exists else 'recreated', tid_text(wanted.tid)))
        for number in restore.lost:
            console.notify('object %#x is referenced, but did not exist then either' % number)
        for number, root in restore.detached.items():
            console.notify('object %#x is no longer a part of BTree %#x, so its entries do not'
                           ' return to that tree' % (number, root))
        objects = count(len(restore.wanted), 'object')
        if is_preview:
            result = '%s would be restored' % objects
        else:
            if restore.wanted[oid].exists:
                _, size = cluster.storage.internals.measure()
                about = outline(cluster.masters, size, cluster.read_state().last)
                console.confirm(cluster.name, 'object %#x would be overwritten from a backup of'
                                ' cluster %s\n%s' % (oid, branch.files[0].cluster, about))
            try:
                tid = restore.commit()
            except ConflictError as error:
                raise BackupError('nothing was restored, because of a concurrent change: repeat'
                                  ' this command. %s' % error) from None
            result = '%s restored by transaction %s' % (objects, tid_text(tid))
        return result + copier.report_losses(source, 'this restore')
