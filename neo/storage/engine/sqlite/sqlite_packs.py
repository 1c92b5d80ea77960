"""Find the bulk of a long history in the order in which SQLite stores it
(docs/design/databases.md)."""
from ....protocol.checksum import NO_DATA
from ....protocol.types import Encoding
from ..sql.schema import OID_WANTED, POINTING
from .sqlite_opening import HAS_ROW

# The pass looks up every row, so the scan must first have shown that there is much to remove:
MANY = 20_000           # revisions …
OBJECTS_PER_REMOVAL = 20        # … and one for so many objects
LARGEST_SLICE = 2000    # rows

_POINTING = f'SELECT 1 FROM obj INDEXED BY obj_pointing WHERE oid = found.oid AND {POINTING}'
# The revision `found` is superseded up to the tid ?5, or collected up to ?6.  Objects with any
# other deletion, or with an undo, are left to the scan.
REMOVABLE = f"""CASE WHEN EXISTS ({_POINTING}) THEN NOT EXISTS ({_POINTING} AND NOT (
        tid > found.tid AND tid <= ?6 AND encoding IS {Encoding.COLLECTED:d}
        AND data_tid IS NULL AND checksum IS x'{NO_DATA.hex()}' AND {HAS_ROW}))
    ELSE EXISTS (SELECT 1 FROM obj WHERE oid = found.oid AND tid > found.tid AND tid <= ?5)
    END AND {OID_WANTED}"""
# The last condition keeps the rule that an object loses its oldest revision first.
SUPERSEDED = f"""SELECT oid, tid FROM obj AS found INDEXED BY obj_tid_oid
    WHERE (tid, oid) > (?1, ?2) AND (tid, oid) <= (?3, ?4) AND {REMOVABLE}
    AND ((SELECT MIN(tid) FROM obj WHERE oid = found.oid), oid) > (?1, ?2)
    ORDER BY tid, oid"""
