"""Restoring transactions as applications see them.  A target is continued only if all that it has
is part of this restore, and it is marked before anything in it changes."""
from ...client.encoding.compression import compressor
from ...history.records import PACKED, Past
from ..cluster.restored import RestoredCluster
from ..errors import Differ
from ..transfers.history import HistoryCopy
from ..transfers.state import StateCopy
from .source import BackupSource


class Restore(HistoryCopy):

    source: BackupSource
    exclusive_as = 'restore'

    def comparable(self, ours: Past, theirs: Past) -> tuple[Past, Past]:
        """Accept the status that an attempt to restore a later point, after a pack, has given."""
        if theirs.status == PACKED and theirs.tid <= self.source.packed_later:
            theirs = theirs._replace(status=ours.status)
        return super().comparable(ours, theirs)

    def _prepare(self) -> None:
        self._announce()
        super()._prepare()

    def _differ(self, ours: Past | None, theirs: Past) -> Differ:
        return self._foreign(theirs.tid)

    def _foreign(self, tid: int) -> Differ:
        text = ('%s is not empty, and its transaction %#018x is not part of this restore. Use %s'
                % (self.target.name, tid, self.target.replacement))
        if self.source.rewrite:
            text += '. A restore cannot be resumed once --keep has removed what it had restored'
        return Differ(text)


class StateRestore(StateCopy):
    """Unless the plan chooses a compression, a cluster gets that of the last compressed record in
    the backup."""

    source: BackupSource

    def copy_from(self, start: int) -> None:
        if self.source.plan.compress is None and isinstance(self.target, RestoredCluster):
            self.target.client.internals.imports.compress = compressor(self.source.compression)
        super().copy_from(start)
