"""What data costs in an SQLite database (docs/sizing.md, "Backups and restores")."""
from ....protocol.limits import MiB
from ....protocol.types import Pricing
from ..reserved_space import FILE_ROW, LOG_ROW
from ..sql.schema import INLINE
from .large_files import BLOCK
from .sqlite_large import SMALLEST
from .sqlite_opening import PAGE_SIZE

# Rows are appended to their tables, so no page is split.  The indexes include the sorted runs of
# a bulk load.  `local` and `stub` are the limits of SQLite's file format.
PRICING = Pricing(page=PAGE_SIZE, usable=PAGE_SIZE - 8, header=48, index=72, inline=INLINE,
                  local=PAGE_SIZE - 35, overflow=PAGE_SIZE - 4,
                  stub=(PAGE_SIZE - 12) * 32 // 255 - 23, splits=True, in_file=SMALLEST,
                  block=BLOCK, fill=100, working=32 * MiB, promise=LOG_ROW + FILE_ROW)
