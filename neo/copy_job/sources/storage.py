"""Any storage of ZODB that has an iterator, such as ZEO or RelStorage."""
import logging

from ZODB.POSException import POSKeyError
from ZODB.utils import p64, z64

from ...cluster.table.facts import Facts
from ...copying.migration import OidTooHigh, reading
from ...copying.readers import FileReader, Reader
from ...history.errors import MigrationError
from ...migrate.uris import URISide
from ..console import Console
from ..plan import Plan
from .base import Gap, Identity, Source

# These serve the records of their FileStorage as they are, or only decompress them.
TRANSPARENT = {'file', 'filestorage', 'blobstorage', 'zlibstorage', 'serverzlibstorage'}


class StorageSource(Source):
    """A client cannot know the settings of its server."""

    def __init__(self, side: URISide, plan: Plan, console: Console) -> None:
        super().__init__(side, plan, console)
        self.has_file = side.may_be_file

    def identity(self) -> Identity:
        return Identity()

    def facts(self) -> Facts:
        return self.side.facts()

    def gap(self) -> Gap | None:
        return None

    def unmarked_pack(self, last: int) -> int:
        return 0

    def left_behind(self) -> list[str]:
        return []

    def reader(self) -> Reader:
        if self.side.file and self.side.kinds <= TRANSPARENT:
            return FileReader(self.side.file)   # the open storage sees no later commit
        logging.getLogger('ZEO.asyncio.client').addFilter(_is_not_of_prefetch)
        return self.side.reader()

    def recover(self, error: MigrationError) -> bool:
        if self.has_file and isinstance(error, OidTooHigh):
            with reading(self.side):
                try:
                    self.side.storage.loadBefore(p64(error.oid), z64)
                except POSKeyError:
                    raise error.as_damage(self.name) from None
        return False


def _is_not_of_prefetch(record: logging.LogRecord) -> bool:
    """ZEO logs a traceback for each object that it cannot prefetch.  The load then says why."""
    return 'prefetch' not in str(record.msg)
