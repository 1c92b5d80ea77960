"""Remove the bulk of a long history in the order in which SQLite stores it
(docs/design/databases.md)."""
from collections.abc import Collection
from typing import Any

from ....cluster.placement import Placement
from ....protocol.types import Pack
from ..interface import Packed
from ..sql.schema import OID_WANTED, POINTING
from ..sql.sql import SqlEngine
from ..sql.sql_packs import Special
from ..sql.sql_reads import oids_in

# The pass looks up every row, so the scan must first have shown that there is much to remove:
MANY = 20_000           # revisions …
OBJECTS_PER_REMOVAL = 20        # … and one for so many objects
LARGEST_SLICE = 2000    # rows

# The last condition keeps the rule that an object loses its oldest revision first.
SUPERSEDED = f"""SELECT oid, tid FROM obj AS found INDEXED BY obj_tid_oid
    WHERE (tid, oid) > (?1, ?2) AND (tid, oid) <= (?3, ?4)
    AND EXISTS (SELECT 1 FROM obj WHERE oid = found.oid AND tid > found.tid AND tid <= ?5)
    AND {OID_WANTED}
    AND NOT EXISTS (SELECT 1 FROM obj INDEXED BY obj_pointing WHERE oid = found.oid AND {POINTING})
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
        limit, hidden = min(amount, LARGEST_SLICE), self.hidden_from()
        upto = pack.tid if hidden is None else min(pack.tid, hidden - 1)
        positions = self._execute(self._sql.written, (*after, upto, limit)).fetchall()
        if not positions:
            return Packed(None, 0, ())
        last = positions[-1]
        gone = self._execute(SUPERSEDED,
                             (*after, *last, upto, *oids_in(placement, rows))).fetchall()
        among = self._as_set([oid for oid, _ in gone]), last[0]
        special = Special(self._execute(self._sql.special_of, among).fetchall(), pack)
        removed, _ = self._remove_packed(gone, special, amount)
        if len(removed) < len(gone):
            oid, tid = removed[-1]
            last = tid, oid
        packed: Packed = self._packed(last, removed, special)
        return packed
