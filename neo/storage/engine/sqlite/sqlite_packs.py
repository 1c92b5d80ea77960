"""Remove the bulk of a long history in the order in which SQLite stores it
(docs/design/databases.md)."""
from collections.abc import Collection
from typing import Any

from ....cluster.placement import Placement
from ....protocol.checksum import NO_DATA
from ....protocol.types import Encoding, Pack
from ..interface import Packed
from ..sql.schema import OID_WANTED, POINTING
from ..sql.sql import SqlEngine
from ..sql.sql_packs import Special
from ..sql.sql_reads import oids_in

# The pass looks up every row, so the scan must first have shown that there is much to remove:
MANY = 20_000           # revisions …
OBJECTS_PER_REMOVAL = 20        # … and one for so many objects
LARGEST_SLICE = 2000    # rows


def removable(keys: str) -> str:
    """Return the condition that the revision `found` is superseded up to the tid ?5, or collected
    up to ?6.  Objects with any other deletion, or with an undo, are left to the scan."""
    pointing = f'SELECT 1 FROM obj INDEXED BY obj_pointing WHERE oid = found.oid AND {POINTING}'
    return f"""CASE WHEN EXISTS ({pointing}) THEN NOT EXISTS ({pointing} AND NOT (
            tid > found.tid AND tid <= ?6 AND encoding IS {Encoding.COLLECTED:d}
            AND data_tid IS NULL AND checksum IS x'{NO_DATA.hex()}'))
        ELSE EXISTS (SELECT 1 FROM {keys} WHERE oid = found.oid AND tid > found.tid AND tid <= ?5)
        END AND {OID_WANTED}"""


# The last condition keeps the rule that an object loses its oldest revision first.
SUPERSEDED = f"""SELECT oid, tid FROM obj AS found INDEXED BY obj_tid_oid
    WHERE (tid, oid) > (?1, ?2) AND (tid, oid) <= (?3, ?4)
    AND {removable('obj')}
    AND ((SELECT MIN(tid) FROM obj WHERE oid = found.oid), oid) > (?1, ?2)
    ORDER BY tid, oid"""


class SqlitePacks(SqlEngine):

    def prefers_tid_order(self, removed: int) -> bool:
        if self.index_deferred:         # each lookup would scan the table
            return False
        return removed >= max(MANY, self._objects // OBJECTS_PER_REMOVAL)

    def pack_superseded(self, *args: Any) -> Packed:
        packed: Packed = self._carefully(self._pack_superseded, *args)
        return packed

    def _pack_superseded(self, after: tuple[int, int], pack: Pack, placement: Placement,
                         rows: Collection[int], amount: int) -> Packed:
        limit, (upto, _) = min(amount, LARGEST_SLICE), self._bounds(pack)
        positions = self._execute(self._sql.written, (*after, upto, limit)).fetchall()
        if not positions:
            return Packed(None, 0, ())
        last = positions[-1]
        gone = self._removable((*after, *last), pack, oids_in(placement, rows))
        among = self._as_set([oid for oid, _ in gone]), last[0]
        # An undo may have been replicated since its target was sorted.
        special = Special([row for statement in (self._sql.special_of, self._sql.pointing_of)
                           for row in self._execute(statement, among).fetchall()], pack)
        removed, _ = self._remove_packed(gone, special, amount)
        if gone and not removed:
            last = after
        elif len(removed) < len(gone):
            oid, tid = removed[-1]
            last = tid, oid
        packed: Packed = self._packed(last, removed, special)
        return packed

    def _bounds(self, pack: Pack) -> tuple[int, int]:
        """Return the last tids that count for superseding and for collecting."""
        hidden = self.hidden_from()
        if hidden is None:
            return pack.tid, pack.collected
        return min(pack.tid, hidden - 1), min(pack.collected, hidden - 1)

    def _removable(self, span: tuple[int, ...], pack: Pack, wanted: tuple[Any, ...]) -> Any:
        return self._execute(SUPERSEDED, (*span, *self._bounds(pack), *wanted)).fetchall()
