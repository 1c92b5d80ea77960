"""The file of a FileStorage, which may be in use."""
from ZODB.utils import p64

from ...cluster.formatting import count
from ...cluster.table.facts import Facts
from ...copying.filestorage import FileSide
from ...copying.migration import OidTooHigh, reading
from ...copying.readers import FileReader, Reader
from ...copying.sides import DamagedSource
from ...copying.without_history import History
from ...history.errors import MigrationError
from ...migrate.damaged import FileHistory, IndexedSide
from ..console import Console
from ..plan import Plan, Verification
from .base import Gap, Identity, Source


class FileSource(Source):
    """A file cannot know the settings of its site, such as `pack-gc false`."""

    has_file = True

    def __init__(self, path: str, blob_dir: str | None, plan: Plan, console: Console) -> None:
        super().__init__(FileSide(path, blob_dir, plan.lost_blobs), plan, console)
        self.side.checks_oids = plan.checks_oids
        self._blob_dir = blob_dir
        self._reader = FileReader(path)

    def identity(self) -> Identity:
        return Identity()

    def facts(self) -> Facts:
        return self.side.facts()

    def gap(self) -> Gap | None:
        return None

    def unmarked_pack(self, last: int) -> int:
        return 0

    def left_behind(self) -> list[str]:
        if not isinstance(self.side, IndexedSide) or not self.side.unreadable:
            return []
        oids = self.side.unreadable
        return ['%s has %s whose current revision is damaged (%#x, for example). That data is lost'
                % (self.name, count(len(oids), 'object'), min(oids))]

    def reader(self) -> Reader:
        return self._reader

    def close(self) -> None:
        self._reader.close()

    def _is_empty(self) -> bool:
        return not isinstance(self.side, IndexedSide) and not any(self.side.tids())

    def _history(self) -> History:
        plan = self._plan
        if isinstance(self.side, IndexedSide) or plan.verification is Verification.NONE:
            return super()._history()
        if plan.verification is Verification.FULL:
            self.side.distrust()
        return FileHistory(self.side, self._reader, plan.blobs, plan.future, self._console.notify)

    def recover(self, error: MigrationError) -> bool:
        if isinstance(error, OidTooHigh) and not self._is_indexed(error.oid):
            error = error.as_damage(self.name)
        if not isinstance(error, DamagedSource):
            return False
        if self._plan.history:
            raise error
        if isinstance(self.side, IndexedSide):
            raise MigrationError(error.damage) from error
        self._console.notify('%s. Reading the current objects through its index, as its site does'
                             % error.damage)
        self.side = IndexedSide(self.name, self._blob_dir, self._reader, self._plan.lost_blobs)
        return True

    def _is_indexed(self, oid: int) -> bool:
        with reading(self.side):
            self._reader.sync()
        return p64(oid) in self._reader.storage._index
