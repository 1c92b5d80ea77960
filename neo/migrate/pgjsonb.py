"""Corrections for zodb-pgjsonb, which only a migration that names it imports."""
from collections.abc import Iterator
from contextlib import suppress
from typing import Any

from ZODB.POSException import POSKeyError
from zodb_json_codec import decode_zodb_record, encode_zodb_record
from zodb_pgjsonb.storage import PGJsonbStorage

from ..copying.sides import MigrationError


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


def check_schema(connection: Any, history_preserving: bool) -> None:
    table = 'object_history' if history_preserving else 'object_state'
    if not connection.execute('SELECT to_regclass(%s) AS id', [table]).fetchone()['id']:
        raise MigrationError('there is no table %s: check dsn and history-preserving' % table)
