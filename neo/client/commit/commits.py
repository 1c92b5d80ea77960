"""ZODB's open transactions in this process, each with its Commit."""
import threading
import weakref
from collections.abc import Callable
from functools import partial
from pickle import dumps
from typing import Any

from transaction.interfaces import TransientError
from ZODB.POSException import StorageTransactionError
from ZODB.utils import p64, z64

from ...protocol.types import MAX_OID, MAX_TID, Record
from ...runtime.system import clock
from ...runtime.system.forks import begin_anew, here
from ..blobs.uploads import TransactionUploads
from ..encoding.compression import Compressor
from ..encoding.ids import SIZE, oid_to_write, serial_to_write, tid_to_impose
from ..encoding.records import check_metadata, checked_status, pack
from ..exception import ClientReplaced, FailedAfterVote, NEOStorageError, Reentered
from ..importing.ledger import ImportLedger
from ..session import participants
from ..session.delivery import Own
from ..session.retries import release_before_waiting
from ..session.threads import ThreadAccess
from .procedure import Commit, Resolver

EXTENSION_PROTOCOL = 3          # of pickles, as ZODB uses for extensions

Wrap = Callable[[Record], Record]       # returns the record of a blob, from that of its pickle
Callback = Callable[[bytes], object]    # receives the tid of a commit


class ZodbCommit(Commit):
    """A Commit with blob files, whose own thread notifies ZODB of it."""

    _access: ThreadAccess
    reference: Callable[[], object]     # to ZODB's transaction
    at_end: list[Callable[[int | None], None]]          # called with the tid, or None if aborted
    uploads: TransactionUploads | None = None           # once a blob goes to a bucket
    # While it has only restored records, it does not begin: it is imported together with others.
    restored: list[Record] | None = None
    past: object = None                 # in which its imposed tid was admitted

    def _prepare_vote(self) -> None:
        if self.uploads is not None:
            self.uploads.complete()

    def end(self, tid: int | None) -> None:
        for function in self.at_end:
            function(tid)
        self.at_end = []                # both refer back to this commit
        self.uploads = None

    def finish_and_deliver(self, own: Own) -> int:
        delivery = self._access.delivery
        ttid = self.transaction.ttid
        try:
            delivery.own[ttid] = own
            tid = self.finish_attempt()
            delivery.deliver_own(ttid, tid)
            return tid
        finally:
            delivery.own.pop(ttid, None)
            delivery.deliver()


class Commits:
    """References to ZODB's transactions are weak.  If an interrupt prevents `abort`, the garbage
    collector therefore still releases the locks."""

    def __init__(self, storage: Resolver, access: ThreadAccess, ledger: ImportLedger,
                 compress: Compressor, retry_after_vote: bool | None) -> None:
        self._storage = storage
        self._access = access
        self._ledger = ledger
        self._compress = compress
        self._retry_after_vote = retry_after_vote
        self._open: dict[int, ZodbCommit] = {}          # by the id of ZODB's transaction

    def find(self, transaction: object) -> ZodbCommit | None:
        if not here[0]:
            begin_anew()
        commit = self._open.get(id(transaction))
        if commit is None or commit.reference() is not transaction:
            return None
        return commit

    def commit_for(self, transaction: object, begin: bool = True) -> ZodbCommit:
        """Return its Commit.  With `begin`, one that has only restored begins in the cluster."""
        commit = self.find(transaction)
        if commit is None:
            raise StorageTransactionError(self._storage, transaction)
        if commit.session is not self._access.session:
            if commit.session.inherited:
                raise StorageTransactionError(
                    'the transaction began before this process was forked')
            raise ClientReplaced('the client has reconnected since the transaction began')
        if not commit.attempts:
            restored = commit.restored
            if restored is None:
                raise StorageTransactionError('the transaction could not begin: abort it')
            if begin:
                commit.restored = None
                self._ledger.settle()
                commit.begin(restored)
                commit.flush()
        return commit

    def latest(self) -> Any:
        """Return the open transaction of this process that began last, or None."""
        if not here[0]:
            begin_anew()
        for commit in reversed(list(self._open.values())):
            transaction = commit.reference()
            if transaction is not None and not commit.session.inherited:
                return transaction

    def begin(self, transaction: object, tid: bytes | None, status: str) -> None:
        if self.find(transaction) is not None:
            raise StorageTransactionError('Duplicate tpc_begin calls for same transaction')
        metadata = checked_status(status), *described(transaction)
        imposed = None
        if tid is not None:
            imposed = tid_to_impose(tid)
            self._ledger.admit(imposed)
            self._access.ready()
        elif self._ledger.under_way or self._ledger.lost:
            self._ledger.admit()
        commit = ZodbCommit(self._access, self._storage, self._compress, clock.now, metadata,
                            imposed)
        commit.at_end = []
        # Only ZODB's connections can reserve, and they decide for themselves.  Any other caller,
        # such as a ZEO server, would starve behind retries.
        commit.ends_leases = True
        try:
            commit.reference = weakref.ref(transaction, partial(self._collected, id(transaction)))
        except TypeError:               # it has slots
            commit.reference = partial(_identity, transaction)
        self._open[id(transaction)] = commit
        try:
            if imposed is None:
                commit.begin()
                self._access.delivery.notice_timeline()     # it may have changed meanwhile
            else:
                commit.session.run(commit.core.check_tid, imposed, self._ledger.last_accepted())
                commit.restored = []
        except BaseException:
            self.abort(transaction)
            raise

    def _collected(self, key: int, reference: object) -> None:
        """The garbage collector calls this, in any thread and between any two lines."""
        commit = self._open.get(key)
        if commit is not None and commit.reference is reference:
            self._access.later(partial(self._abort, self._open.pop(key)))

    def store(self, transaction: object, oid: bytes, serial: bytes | None, data: bytes | None,
              wrap: Wrap | None = None) -> None:
        """Without `data`, store a deletion."""
        commit = self.commit_for(transaction)
        serial = serial or z64
        number = int.from_bytes(oid)
        base = int.from_bytes(serial)
        if len(oid) != SIZE or len(serial) != SIZE or number > MAX_OID or base > MAX_TID:
            number = oid_to_write(oid)          # one of these raises the error
            base = serial_to_write(serial)
        record = pack(self._compress, number, base, commit.imposed, data)
        if wrap is not None:
            record = wrap(record)
        commit.store(record)

    def restore(self, transaction: object, oid: bytes, serial: bytes, data: bytes | None,
                data_tid: int | None = None, wrap: Wrap | None = None) -> None:
        commit = self.commit_for(transaction, begin=False)
        if commit.imposed is None or serial_to_write(serial) != commit.imposed:
            raise StorageTransactionError(
                'restore requires the same tid that was passed to tpc_begin')
        record = pack(self._compress, oid_to_write(oid), None, commit.imposed, data, data_tid)
        if wrap is not None:
            record = wrap(record)
        if commit.restored is not None:
            commit.restored.append(record)
            return
        commit.store(record)
        if data_tid is not None:
            commit.flush()              # packs must wait for it from now on

    def vote(self, transaction: object) -> list[bytes]:
        commit = self.commit_for(transaction, begin=False)
        release_before_waiting(commit)
        if commit.restored is None:
            if commit.imposed or self._ledger.under_way or self._ledger.lost:
                commit.past = self._ledger.admit(commit.imposed)
            return commit.vote()
        commit.voted = True
        return []

    def finish(self, transaction: object, callback: Callback | None) -> bytes | None:
        try:
            return self._finish(transaction, callback)
        except TransientError as error:
            if self._may_retry_after_vote():
                raise
            raise FailedAfterVote(
                'the transaction was not committed after its vote (%s: %s). Other databases may'
                ' have committed their parts, and mail may have been sent: check that before you'
                ' retry' % (type(error).__name__, error)) from error

    def _may_retry_after_vote(self) -> bool:
        if self._retry_after_vote is not None:
            return self._retry_after_vote
        transaction = participants.committing_transaction()
        if transaction is not None:
            return not participants.has_several_effects(transaction)
        # A program that uses the storage directly knows what else it has committed.  One that has
        # registered itself, such as a ZEO server, passes the error on to its own clients.
        return self._access.delivery.db is None

    def _finish(self, transaction: object, callback: Callback | None) -> bytes | None:
        commit = self.commit_for(transaction, begin=False)
        if not commit.voted:
            raise StorageTransactionError('tpc_vote was not called for this transaction')
        if commit.restored is not None:
            if callback is None:
                del self._open[id(transaction)]
                assert commit.imposed is not None
                self._ledger.restore((commit.imposed, *commit.metadata, commit.restored))
                return None
            self.commit_for(transaction)
            self.vote(transaction)
        if self._access.delivery.tells():
            raise StorageTransactionError(
                'cannot commit in a thread that is delivering invalidations to ZODB')
        present = threading.Lock()
        with present:
            try:
                own = Own(callback or _identity, present)
                tid = commit.finish(partial(commit.finish_and_deliver, own))
            except BaseException:
                self.abort(transaction)
                raise
        self._open.pop(id(transaction), None)
        if commit.imposed:
            self._ledger.record(tid, commit.past)
        commit.end(tid)
        return p64(tid)

    def abort(self, transaction: object) -> None:
        commit = self.find(transaction)
        if commit is not None:
            self._abort(commit)
            self._open.pop(id(transaction), None)

    def _abort(self, commit: ZodbCommit) -> None:
        try:
            if commit.session is self._access.session:
                commit.abort()
        except Reentered:
            self._access.later(partial(self._abort, commit))
        except NEOStorageError:
            pass                        # the session has ended, so storages abort by themselves
        if not commit.session.inherited:
            commit.end(None)


def _identity(value: object) -> object:
    return value


def described(transaction: Any, tid: int | None = None) -> tuple[bytes, bytes, bytes]:
    """(user, description, extension), as bytes.  An error names the `tid`, if there is one."""
    try:
        extension = transaction.extension_bytes
    except AttributeError:
        extension = getattr(transaction, 'extension', None)
        extension = dumps(extension, EXTENSION_PROTOCOL) if extension else b''
    metadata = (_bytes(transaction.user), _bytes(transaction.description),
                bytes(memoryview(extension)))
    check_metadata(metadata, tid)
    return metadata


def _bytes(text: str | bytes) -> bytes:
    return text if isinstance(text, bytes) else text.encode('utf-8')
