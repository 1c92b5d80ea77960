"""Corrections for zodb-pgjsonb, which only a migration that names it imports."""
from collections.abc import Iterator
from contextlib import suppress
from typing import Any

from psycopg.rows import tuple_row
from ZODB.interfaces import IStorage
from ZODB.POSException import POSKeyError
from zodb_json_codec import decode_zodb_record, encode_zodb_record
from zodb_pgjsonb.storage import PGJsonbStorage, _unsanitize_from_pg

from ..copying.sql_readers import LARGEST, Row, SqlReader
from ..history.errors import MigrationError


class CompleteStorage(PGJsonbStorage):
    """The original iterator reports each object without state as deleted: blobs, empty BTrees."""

    def iterator(self, start: bytes | None = None, stop: bytes | None = None) -> Iterator[Any]:
        for transaction in super().iterator(start, stop):
            for record in transaction:
                if record.data is None:
                    with suppress(POSKeyError):     # a pack has just removed the object
                        record.data = self._stateless_record(record.oid, record.tid)
            yield transaction

    def loadBefore(self, oid: bytes, tid: bytes) -> tuple[bytes, bytes, bytes | None] | None:
        """With history, the original takes them for deleted too."""
        try:
            return super().loadBefore(oid, tid)
        except POSKeyError:
            data, serial = self.load(oid)
            if not any(decode_zodb_record(data)['@cls']):
                raise
            return (data, serial, None) if serial < tid else None

    def _stateless_record(self, oid: bytes, tid: bytes) -> bytes | None:
        try:
            data = self.loadSerial(oid, tid)
        except POSKeyError:             # replaced since the iteration began; the class remains
            data, _ = self.load(oid)
        names = decode_zodb_record(data)['@cls']
        if not any(names):              # a real deletion
            return None
        return encode_zodb_record({'@cls': names, '@s': None})


class PGJsonbReader(SqlReader):
    """`base` is the storage inside any wrappers.  It decodes all records, so those change none."""

    def __init__(self, storage: IStorage, base: CompleteStorage, keeps_history: bool) -> None:
        super().__init__(storage, 'object_state', 'object_history' if keeps_history else None)
        self._base = base

    def _select(self, tables: str, with_data: bool) -> list[Row]:
        is_wanted = 'state_size <= %d' % LARGEST if with_data else 'FALSE'
        statement = ('SELECT zoid, tid, class_mod, class_name, %s, CASE WHEN %s THEN state END'
                     ' FROM %s' % (is_wanted, is_wanted, tables))
        found = self._base._with_admin_conn(lambda connection: connection.cursor(
            row_factory=tuple_row).execute(statement).fetchall())
        rows = []
        for oid, tid, module, name, has_state, state in found:
            exists = bool(module or name)       # a blob has no state, but it has a class
            data = None
            if exists and has_state:
                record = {'@cls': [module, name], '@s': _unsanitize_from_pg(state)}
                data = encode_zodb_record(record)
            rows.append(Row(oid, tid, exists, data))
        return rows


def check_schema(connection: Any, history_preserving: bool) -> None:
    table = 'object_history' if history_preserving else 'object_state'
    if not connection.execute('SELECT to_regclass(%s) AS id', [table]).fetchone()['id']:
        raise MigrationError('there is no table %s: check dsn and history-preserving' % table)
