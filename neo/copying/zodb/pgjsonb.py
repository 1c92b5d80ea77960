"""zodb-pgjsonb as a source.  It marks no transaction as packed, and keeps data outside ZODB.  The
copy counts as packed as far as necessary, and the report names what it lacks."""
from collections.abc import Sequence
from typing import Any

from ..errors import reading
from .source import StorageSource

OWN_TABLES = ['transaction_log', 'object_state', 'object_history', 'blob_state', 'blob_history',
              'pack_state', 'pgjsonb_schema_state', 'cache_warm_stats', 'migration_watermark']
OWN_COLUMNS = ['zoid', 'tid', 'class_mod', 'class_name', 'state', 'state_size', 'refs']
NAMED = 5                       # tables or columns in a message

# A pack removes all revisions that were replaced before its time, so it is older than the first
# step from one revision to the next.  It also removes transactions from the log whose revisions it
# keeps.  The iterator omits those, so the steps from them cannot be undone either.
LAST_WITHOUT_PAST = """
    WITH revision AS (SELECT zoid, tid FROM object_history
                      UNION SELECT zoid, tid FROM object_state),
         step AS (SELECT tid AS old, lead(tid) OVER (PARTITION BY zoid ORDER BY tid) AS new
                  FROM revision),
         bound AS (SELECT min(new) - 1 AS packed, max(new) FILTER (WHERE tid IS NULL) AS omitted
                   FROM step LEFT JOIN transaction_log ON tid = old)
    SELECT max(tid) FROM transaction_log, bound
    WHERE tid <= least(greatest(packed, omitted), %s)"""
OTHER_TABLES = """
    SELECT relname FROM pg_class
    WHERE relkind IN ('r', 'p') AND NOT relispartition AND relname <> ALL(%s)
      AND relnamespace = (SELECT relnamespace FROM pg_class WHERE oid = 'object_state'::regclass)
    ORDER BY relname"""
OTHER_COLUMNS = """
    SELECT attname FROM pg_attribute
    WHERE attrelid = 'object_state'::regclass AND attnum > 0 AND NOT attisdropped
      AND attname <> ALL(%s)
    ORDER BY attnum"""


class PGJsonbSource(StorageSource):

    hides_packs = True

    def unmarked_pack(self, last: int) -> int:
        if not self.keeps_history:
            return last
        return self._query(LAST_WITHOUT_PAST, last)[0] or 0

    def left_behind(self) -> list[str]:
        columns = self._query(OTHER_COLUMNS, OWN_COLUMNS)
        tables = self._query(OTHER_TABLES, OWN_TABLES)
        places = []
        if columns:
            places.append('columns of object_state (%s)' % _some(columns))
        if tables:
            places.append('tables (%s)' % _some(tables))
        if not places:
            return []
        return ['%s keeps data outside ZODB, which is not copied: %s. If the site uses'
                ' plone-pgcatalog, the copy has no catalog: see docs/migration.md'
                % (self.name, ' and '.join(places))]

    def _query(self, statement: str, parameter: object) -> list[Any]:
        with reading(self.name):
            return [value for value, in self.storage.select(statement, [parameter])]


def _some(names: Sequence[str]) -> str:
    text = ', '.join(names[:NAMED])
    if len(names) > NAMED:
        text += ' and others'
    return text
