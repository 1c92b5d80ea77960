"""A pack's deletions and their reversal: ordinary transactions, retried after conflicts."""
from contextlib import suppress

from ...protocol.checksum import NO_DATA, record_checksum
from ...protocol.types import Encoding, Record, StoredMetadata
from ..commit.transactions import Transaction
from ..core.client import Client
from ..core.holds import TurnRequest
from ..core.operation import Operation
from ..core.primary_requests import REVERTED
from ..exception import NEOStorageError, OutcomeUnknown, TransactionFailed
from ..session.access import Access, Session

ATTEMPTS = 10           # per transaction, if storages or primaries are lost
# ZODB's status for a packed transaction: it is not offered for undo.
METADATA = 'p', b'', b'pack', b''
CONTENDED = 'the pack has stopped: another one is deleting a blob that it needs. Run it again'


def is_of_pack(metadata: StoredMetadata) -> bool:
    return (metadata.status, metadata.description) == (METADATA[0], METADATA[2])


def is_packed_elsewhere(metadata: StoredMetadata) -> bool:
    """Return whether it was packed before an import or restore.  In a run of such transactions,
    only the last one is a consistent state."""
    return metadata.status == METADATA[0] and not is_of_pack(metadata)


def deletion(oid: int, base: int) -> Record:
    """Return the record that deletes an unreferenced object, last written by `base`."""
    return Record(oid, base, None, Encoding.COLLECTED, NO_DATA, None, None)


def return_of(oid: int, base: int, encoding: int, data: bytes) -> Record:
    """Return the record that restores an object deleted by `base`, with its stored data.  Unlike an
    undo it uses no back-pointer, since a concurrent pack may be removing that revision."""
    return Record(oid, base, None, encoding, record_checksum(data), data, None)


def check(session: Session, past: object) -> None:
    """Raise NEOStorageError if the timeline has changed, which invalidates what the pack found."""
    if session.core.past != past:
        raise NEOStorageError(REVERTED)


class Change:
    """One open transaction, which holds its locks until `end` or `abort`.  It skips objects that
    others have written meanwhile.  `past` is the client's past in which the records were chosen."""

    def __init__(self, access: Access, past: object, records: list[Record],
                 *chunks: tuple[int, int]) -> None:
        self._chunks = chunks           # oids, with the serials that must still be current
        self._access = access
        self._past = past
        self._records = records
        self._begin()

    def _begin(self) -> None:
        session = self._session = self._access.current()
        self._beginning = session.call(session.core.begin)
        try:
            self._transaction = session.wait(self._beginning)
            check(session, self._past)       # the transaction is in this past, or it fails
            session.run(session.core.attempt, TurnRequest())    # likewise in this turn
            for oid, serial in self._chunks:
                session.run(session.core.check, self._transaction, oid, serial)
            self._vote = session.call(_store, session.core, self._transaction, self._records)
        except BaseException:
            self.abort()
            raise

    def abort(self) -> None:
        with suppress(NEOStorageError):         # disconnected: storages forget it by themselves
            self._session.call(self._session.core.abort_begun, self._beginning)

    def end(self) -> tuple[int | None, list[int]]:
        """Commit, and return `(tid, changed oids)`; the tid is None if no record was left."""
        for attempt in range(ATTEMPTS):
            try:
                if attempt:
                    self._begin()
                return self._finish()
            except (OutcomeUnknown, TransactionFailed) as error:
                # If it was committed after all, its records conflict, and are skipped.
                failed = error
            finally:
                self.abort()
        raise failed

    def _finish(self) -> tuple[int | None, list[int]]:
        while conflicts := self._session.wait(self._vote):
            self.abort()
            if any(conflict.is_check for conflict in conflicts):
                raise NEOStorageError(CONTENDED)
            others = {oid for oid, *_ in conflicts}
            self._records = [record for record in self._records if record.oid not in others]
            if not self._records:
                return None, []
            self._begin()
        tid = self._session.run(self._session.core.finish, self._transaction)
        self._access.deliver_until(0)
        return tid, [record.oid for record in self._records]


def _store(core: Client, transaction: Transaction, records: list[Record]) -> Operation:
    """Store the records, and return the operation of the vote."""
    for record in records:
        core.store(transaction, record)
    return core.vote(transaction, METADATA)
