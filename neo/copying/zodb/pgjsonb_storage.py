"""No object of zodb-pgjsonb is taken for deleted because it has no state.  Only a migration that
names that storage imports this module."""
from collections.abc import Iterator, Sequence
from contextlib import suppress
from typing import Any

import psycopg
from ZODB.interfaces import IStorage
from ZODB.POSException import POSKeyError
from zodb_json_codec import decode_zodb_record, encode_zodb_record
from zodb_pgjsonb.storage import PGJsonbStorage, _unsanitize_from_pg

from ...history.errors import MigrationError
from .sql_readers import LARGEST, Row, SqlReader


class CompleteStorage(PGJsonbStorage):
    """The original iterator reports each object without state as deleted: blobs, empty BTrees."""

    def __init__(self, dsn: str, **options: Any) -> None:
        self._own_dsn = dsn
        self._own_connection: Any = None
        super().__init__(dsn, **options)

    def select(self, statement: str, parameters: Sequence[object] | None = None) -> list[Any]:
        """Return the rows of a query, as tuples.  It sees the last commit."""
        if self._own_connection is not None:
            # The server or a proxy may have closed the connection during a long copy.
            with suppress(psycopg.OperationalError):
                return list(self._own_connection.execute(statement, parameters).fetchall())
            self._own_connection.close()
        self._own_connection = psycopg.connect(self._own_dsn, autocommit=True)
        return list(self._own_connection.execute(statement, parameters).fetchall())

    def close(self) -> None:
        if self._own_connection is not None:
            self._own_connection.close()
        super().close()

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
        rows = []
        for oid, tid, module, name, has_state, state in self._base.select(statement):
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
