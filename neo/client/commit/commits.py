"""Transactions of this process, from begin to finish or abort, as ZODB goes through them."""
import threading
import weakref
from collections import deque
from contextlib import suppress
from functools import partial
from pickle import dumps

from transaction.interfaces import TransientError
from ZODB.POSException import ConflictError, ReadConflictError, StorageTransactionError
from ZODB.utils import p64, z64

from ...protocol import limits
from ...runtime.system import clock
from ...runtime.system.forks import begin_anew, here
from ..core.client import Client, to_repeat
from ..core.operation import DONE
from ..encoding import compression
from ..encoding.ids import oid_to_write, serial_to_write, tid_to_impose
from ..encoding.records import pack
from ..exception import (ClientReplaced, FailedAfterVote, NEOStorageError, OutcomeUnknown,
                         Reentered, StorageClosed, StoreAgain)
from ..session.delivery import Own
from .part import RECORD_OVERHEAD, size_of
from .retry import TIMES, BeginAgain

GIVEN = 0.5                     # seconds in which the core hears of what was stored
EXTENSION_PROTOCOL = 3          # of pickles, as ZODB uses for extensions


class Pending:
    """A transaction that was begun and has not ended."""

    __slots__ = ('reference', 'session', 'beginning', 'core', 'metadata', 'resolved', 'voted',
                 'failure', 'at_end', 'imposed', 'restored', 'chunks',
                 'uploads', 'begun', 'records', 'size', 'given_at')

    def __init__(self, reference, session, metadata):
        self.reference = reference      # a weak one, to ZODB's transaction
        self.session = session          # that it was begun with
        self.beginning = None           # the operation that gives, or has given, ours …
        self.core = None                # … which is this one
        self.metadata = metadata
        self.resolved = []              # oids
        self.voted = False
        self.failure = None             # of its vote, after which it can only be aborted
        self.at_end = []                # functions, called with the tid, or None if there is none
        self.imposed = None             # its tid, if that was given
        # Records of one with a tid that has only restored: it is not begun by itself, but committed
        # together with others.
        self.restored = None
        self.chunks = []                # functions, each of which gives the Record of one anew
        self.uploads = None             # its TransactionUploads, once a blob goes to a bucket
        self.begun = 1                  # how often
        # Records that the core does not have yet, and their bytes: it is given many at once.
        self.records, self.size = deque(), 0
        self.given_at = clock.now()     # when it was given the last ones

    def run(self, method, *args):
        """`method(core, our transaction, *args)`, which gives an operation; its result.  If all
        that was written has to be stored again, as the primary was lost, that is done first."""
        while True:
            try:
                return self.session.run(method, self.session.core, self.core, *args)
            except StoreAgain as error:
                self.begin_again(error)

    def store(self, record):
        """Sooner or later.  After a moment at the latest, so that it is known that the
        application is at work."""
        core, data = self.core, record.data
        if core.described:
            self.refuse_late((record,))
        self.records.append(record)
        self.size += RECORD_OVERHEAD if data is None else len(data)
        if (self.size >= limits.STORE_BATCH or clock.now() - self.given_at >= GIVEN
                or core.error is not None):
            self.give()

    def refuse_late(self, records):
        """An error if one of them is new since the vote: then none is kept, and the transaction may
        go on without them."""
        core = self.core
        late = core.described and [record for record in records if record.oid not in core.records]
        if late:
            self.run(Client.store, late[0])

    def give(self):
        """Give the core all records."""
        self.size, self.given_at = 0, clock.now()
        while self.records:
            self.run(Client.store_some, self.records)

    def vote(self):
        """Conflicts, as Client.vote gives them; the last records come with it."""
        self.size = 0
        while True:
            if self.uploads is not None:
                self.uploads.complete()         # for the core's transaction that votes
            try:
                found = None
                while found is None:
                    found = self.session.run(
                        _store_and_vote, self.session.core, self.core, self.records, self.metadata)
                return found
            except StoreAgain as error:
                self.begin_again(error)

    def not_resolved(self, oid):
        """Count the conflict that ends the transaction."""
        with suppress(NEOStorageError):
            self.session.call(self.session.core.not_resolved, self.core, oid)

    def begin_again(self, error):
        """… under the next primary, with all that was written (docs/design/transactions.md)."""
        former = self.core
        while True:
            self.begun += 1
            if self.begun > TIMES:
                raise error
            try:
                core = self.session.run(_begin_again, self.session.core, self, former)
                for method, *args in to_repeat(former, self.chunks):
                    self.session.run(method, self.session.core, core, *args)
            except StoreAgain as another:
                error = another
            else:
                self.core = core        # not before: all of it or nothing
                return


class Commits:
    """Transactions of ZODB are only referred to weakly: where one was cut off on its way to our
    `abort`, its end is seen by that.  Else what it has locked would be locked as long as this
    process lives.

    `compress` is that of `neo.client.encoding.compression`, `resolve` is `tryToResolveConflict` of
    the storage, and `storage` stands in errors of ZODB."""

    def __init__(self, storage, access, restoring, compress, resolve, retry_after_vote=True):
        self._storage = storage
        self._access = access
        self._restoring = restoring
        self._compress = compress
        self._resolve = resolve
        self._retry_after_vote = retry_after_vote
        self._pending = {}              # id of ZODB's transaction -> Pending

    def __getitem__(self, transaction):
        """The Pending of a transaction of ZODB, which may go on, and has one of the core."""
        pending = self._known(transaction)
        if pending.restored is not None:
            self._begin_alone(pending)
        return pending

    def _known(self, transaction):
        pending = self._find(transaction)
        if pending is None:
            raise StorageTransactionError(self._storage, transaction)
        if pending.session is not self._access.session:
            if pending.session.inherited:
                raise StorageTransactionError('the transaction began before this process was'
                                              ' forked')
            raise ClientReplaced('the client has reconnected since the transaction began')
        if pending.core is None and pending.restored is None:
            raise StorageTransactionError('the transaction could not begin: abort it')
        return pending

    def _find(self, transaction):
        if not here[0]:
            begin_anew()
        pending = self._pending.get(id(transaction))
        return pending if pending is not None and pending.reference() is transaction else None

    def latest(self):
        """ZODB's transaction that was begun last, of those of this process that have not ended."""
        if not here[0]:
            begin_anew()
        for pending in reversed(list(self._pending.values())):
            transaction = pending.reference()
            if transaction is not None and not pending.session.inherited:
                return transaction

    def begin(self, transaction, tid, status):
        if self._find(transaction) is not None:
            raise StorageTransactionError('Duplicate tpc_begin calls for same transaction')
        imposed = None if tid is None else tid_to_impose(tid)
        metadata = checked_status(status), *described(transaction)
        if imposed is None:
            self._restoring.settle()
        else:
            self._restoring.begin(imposed)
        session = self._access.current() if imposed is None else self._access.ready()
        pending = Pending(self._reference(transaction), session, metadata)
        pending.imposed = imposed
        self._pending[id(transaction)] = pending
        try:
            if imposed is None:
                pending.core = pending.session.run(_begin, pending.session.core, pending, None)
                self._access.delivery.notice_timeline()     # it may have changed meanwhile
            else:
                pending.session.run(
                    pending.session.core.check_tid, imposed, self._restoring.last_tid)
                pending.restored = []
        except BaseException:
            self.abort(transaction)
            raise

    def _begin_alone(self, pending):
        """It does more than to restore, or wants to hear of its end."""
        restored, pending.restored = pending.restored, None
        self._restoring.settle()
        core = pending.session.run(_begin, pending.session.core, pending, pending.imposed)
        for record in restored:
            pending.session.run(pending.session.core.store, core, record)
        pending.core = core             # not before: all of it or nothing

    def _reference(self, transaction):
        try:
            return weakref.ref(transaction, partial(self._gone, id(transaction)))
        except TypeError:
            return lambda: transaction      # it has slots

    def _gone(self, key, reference):
        """Called by the garbage collector, anywhere."""
        pending = self._pending.get(key)
        if pending is not None and pending.reference is reference:
            self._access.later(partial(self._abort, self._pending.pop(key)))

    def store(self, transaction, oid, serial, data, wrap=None):
        """`wrap(record)` gives the Record to store in place of the usual one."""
        pending = self[transaction]
        self.write(pending, oid_to_write(oid), serial_to_write(serial or z64), data, wrap=wrap)

    def delete(self, transaction, oid, serial):
        self.write(self[transaction], oid_to_write(oid), serial_to_write(serial), None)

    def restore(self, transaction, oid, serial, data, data_tid=None, wrap=None):
        pending = self._known(transaction)
        if pending.imposed is None or serial_to_write(serial) != pending.imposed:
            raise StorageTransactionError(
                'restore requires the same tid that was passed to tpc_begin')
        if pending.restored is None:
            self.write(pending, oid_to_write(oid), None, data, data_tid, wrap)
            if data_tid is not None:
                pending.give()          # packs wait for who has restored from an earlier revision
        else:
            pending.restored.append(pack(
                self._compress, oid_to_write(oid), None, pending.imposed, data, data_tid))

    def write(self, pending, oid, base, data, data_tid=None, wrap=None):
        """Ids are integers.  Without data it is a deletion, or what there was at `data_tid`."""
        record = pack(self._compress, oid, base, pending.core.imposed, data, data_tid)
        if wrap is not None:
            record = wrap(record)
        pending.voted = False
        pending.store(record)

    def write_all(self, pending, revisions):
        """The same for many: `(oid, base, data, data_tid)`s."""
        compress, imposed = self._compress, pending.core.imposed
        records = [pack(compress, oid, base, imposed, data, data_tid)
                   for oid, base, data, data_tid in revisions]
        pending.refuse_late(records)
        pending.voted = False
        pending.records.extend(records)
        pending.give()

    def check(self, transaction, oid, serial):
        pending = self[transaction]
        oid, serial = oid_to_write(oid), serial_to_write(serial)
        other = pending.core.checks.get(oid, serial)
        if other != serial:             # they can't both be current
            raise ReadConflictError(oid=p64(oid), serials=(p64(max(other, serial)),
                                                           p64(min(other, serial))))
        pending.run(Client.check, oid, serial)

    # -- the vote ---------------------------------------------------------------------------
    def vote(self, transaction):
        pending = self._known(transaction)
        if pending.restored is not None:
            pending.voted = True
            return []
        if pending.failure is not None:
            raise StorageTransactionError(
                'the vote failed; abort the transaction: %s' % pending.failure)
        pending.failure = 'it was interrupted'
        try:
            self._vote(pending)
        except Exception as error:
            pending.failure = '%s: %s' % (type(error).__name__, error)
            raise
        pending.voted, pending.failure = True, None
        return pending.resolved

    def _vote(self, pending):
        merged = set()                  # (oid, serial)
        while True:
            conflicts = pending.vote()
            if not conflicts:
                return
            for oid, base, serial, is_check in conflicts:
                try:
                    # Where copies differ, each says that the revision of the other is not current.
                    if is_check or (oid, serial) in merged:
                        raise _conflict(oid, base, serial, is_check)
                    self._merge(pending, oid, base, serial)
                except ConflictError:
                    pending.not_resolved(oid)
                    self._access.prepare_retry(serial)
                    raise
                merged.add((oid, serial))

    def _merge(self, pending, oid, base, serial):
        record = pending.core.records.get(oid)
        if record is None:                      # a blob chunk, which gets another oid in a retry
            raise _conflict(oid, base, serial, False)
        if record.data_tid is not None:         # an undo
            data = self._storage.loadSerial(p64(oid), p64(record.data_tid))
        else:
            data = record.data and compression.decompress(record.encoding, record.data)
        if not base or not serial or data is None:
            raise ConflictError(oid=p64(oid), serials=(p64(serial), p64(base)), data=data)
        self.write(pending, oid, serial, self._resolve(p64(oid), p64(serial), p64(base), data))
        if p64(oid) not in pending.resolved:
            pending.resolved.append(p64(oid))

    # -- the end ----------------------------------------------------------------------------
    def finish(self, transaction, function):
        try:
            return self._commit(transaction, function)
        except TransientError as error:
            if self._retry_after_vote:
                raise
            raise FailedAfterVote(
                'the transaction was not committed after its vote (%s: %s). Other databases may'
                ' have committed their parts: check them before you retry'
                % (type(error).__name__, error)) from error

    def _commit(self, transaction, function):
        pending = self._known(transaction)
        if not pending.voted:
            raise StorageTransactionError('tpc_vote was not called for this transaction')
        if pending.restored is not None:
            if function is None:
                self._pending.pop(id(transaction))
                self._restoring.add((pending.imposed, *pending.metadata, pending.restored),
                                    sum(map(size_of, pending.restored)) + RECORD_OVERHEAD)
                return None
            self._begin_alone(pending)
            self.vote(transaction)
        if self._access.delivery.tells():
            raise StorageTransactionError(
                'cannot commit in a thread that is delivering invalidations to ZODB')
        present = threading.Lock()
        with present:
            try:
                tid = self._finish(pending, Own(function or _nothing, present))
            except BaseException:
                self.abort(transaction)     # does nothing if it is under way
                raise
        self._pending.pop(id(transaction), None)
        for function in pending.at_end:
            function(tid)
        return p64(tid)

    def _finish(self, pending, own):
        while True:
            try:
                return _Finish(self._access, pending, own).run()
            except StoreAgain as error:
                # It was not sent, or the next primary says that it was not committed.
                pending.begin_again(error)
                # ZODB knows which objects were resolved by the vote that it had: none is any more.
                for conflict in pending.vote():
                    pending.not_resolved(conflict[0])
                    self._access.prepare_retry(conflict[2])
                    raise _conflict(*conflict)

    def abort(self, transaction):
        pending = self._find(transaction)
        if pending is not None:
            self._abort(pending)
            self._pending.pop(id(transaction), None)

    def _abort(self, pending):
        try:
            if pending.session is self._access.session and pending.beginning is not None:
                pending.session.call(pending.session.core.abort_begun, pending.beginning)
        except Reentered:
            self._access.later(partial(self._abort, pending))
        except NEOStorageError:
            pass                        # closed or lost: storages forget it by themselves
        if not pending.session.inherited:
            for function in pending.at_end:
                function(None)


def _conflict(oid, base, serial, is_check):
    """The exception for a conflict that is not resolved."""
    return (ReadConflictError if is_check else ConflictError)(
        oid=p64(oid), serials=(p64(serial), p64(base)))


def _nothing(tid):
    pass


def _store_and_vote(core, transaction, records, metadata):
    """What `vote` gives, or None where there is more to be stored before."""
    operation = core.store_some(transaction, records)
    return operation if records or operation is not DONE else core.vote(transaction, metadata)


def _begin(core, pending, imposed):
    pending.beginning = operation = core.begin(imposed)
    return operation


def _begin_again(core, pending, former):
    """In place of the one that was begun last."""
    last, pending.beginning = pending.beginning, core.attempt(BeginAgain(former))
    core.abort_begun(last)
    return pending.beginning


class _Finish:
    """One *finish*, whatever becomes of the session meanwhile."""

    def __init__(self, access, pending, own):
        self._access = access
        self._pending = pending
        self._own = own
        self._begun = False             # it may be under way

    def run(self):
        """The tid, once ZODB has been told."""
        delivery, pending = self._access.delivery, self._pending
        try:
            tid = self._outcome()
            delivery.deliver_own(pending.core.ttid, tid)
            return tid
        finally:
            delivery.own.pop(pending.core.ttid, None)
            delivery.deliver()

    def _outcome(self):
        pending = self._pending
        try:
            try:
                return pending.session.run(self._start, pending.session.core, Client.finish)
            except ClientReplaced:
                if not self._begun:
                    raise               # it was not even sent
            return self._access.repeat(self._find_out)
        except (ClientReplaced, StorageClosed) as error:
            if not self._begun:
                raise
            raise OutcomeUnknown('the transaction may or may not have been committed: %s. Check'
                                 ' what it wrote before you retry' % error) from error

    def _find_out(self, session):
        return session.run(self._start, session.core, Client.find_out)

    def _start(self, core, method):
        self._begun = True
        self._access.delivery.own[self._pending.core.ttid] = self._own
        return method(core, self._pending.core)


def checked_status(status):
    if not isinstance(status, str) or len(status) != 1 or not status.isascii():
        raise NEOStorageError('a transaction status must be one character, not %r' % (status,))
    return status


def described(transaction):
    """(user, description, extension), as bytes."""
    try:
        extension = transaction.extension_bytes
    except AttributeError:
        extension = getattr(transaction, 'extension', None)
        extension = dumps(extension, EXTENSION_PROTOCOL) if extension else b''
    metadata = (_bytes(transaction.user), _bytes(transaction.description),
                bytes(memoryview(extension)))
    if max(map(len, metadata)) > limits.MAX_METADATA:
        raise NEOStorageError('the user, description and extension of the transaction have %d, %d'
                              ' and %d bytes, which exceeds the limit of %d'
                              % (*map(len, metadata), limits.MAX_METADATA))
    return metadata


def _bytes(text):
    return text if isinstance(text, bytes) else text.encode('utf-8')
