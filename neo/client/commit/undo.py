"""Undoing transactions (docs/design/transactions.md).

An undo is an ordinary transaction: it stores each object again as it was before, by a pointer to
that revision, or merged with what later transactions have made of it.
"""
from binascii import Error, a2b_base64, b2a_base64
from collections import deque

from ZODB.POSException import ConflictError, MultipleUndoErrors, POSKeyError, UndoError
from ZODB.utils import p64

from ...protocol.limits import UNDO_OBJECTS, UNDO_WINDOW
from ..blobs.moved import have_same_content, is_move
from ..encoding.records import unpack
from ..exception import NoRevision, SiteChanged
from ..history.history import describe
from ..history.scans import Regroup

NORMAL = ' '                    # the status of a transaction that ZODB lets be undone
PACKED = 'the transaction cannot be undone: the database has been packed since'


def id_of(tid):
    """What `undo` takes to name a transaction: as that of a FileStorage, its tid in base64."""
    return b2a_base64(p64(tid), newline=False)


def tid_of(id):
    """UndoError if there can be no such transaction."""
    try:
        tid = a2b_base64(id)
    except (Error, ValueError):
        tid = b''
    if len(tid) != 8 or tid[0] > 0x7f:
        raise UndoError('%r is not a transaction id' % (id,))
    return int.from_bytes(tid, 'big')


def fault(table, metadata):
    """Why, by this table, the transaction with these StoredMetadata can't be undone, or None."""
    if metadata.tid <= table.packed:
        return PACKED
    if metadata.status != NORMAL:
        return 'the transaction is not undoable: its status is %r' % metadata.status


class _Entry(dict):
    """An entry of the undo log.  Its size costs requests, so it is looked up only when needed."""

    def __init__(self, history, metadata):
        super().__init__(describe(metadata), id=id_of(metadata.tid))
        self._history = history
        self._metadata = metadata

    def __missing__(self, key):
        if key != 'size':
            raise KeyError(key)
        return self.setdefault(key, self._history.size_of(self._metadata))

    def get(self, key, default=None):
        return self[key] if key == 'size' else super().get(key, default)


class Undo:
    """`resolve` is `tryToResolveConflict` of the storage, and `is_blob(data)` knows blobs."""

    def __init__(self, commits, reads, history, resolve, is_blob):
        self._commits = commits
        self._reads = reads
        self._history = history
        self._resolve = resolve
        self._is_blob = is_blob

    def log(self, first, last, filter):
        """Descriptions of the transactions that can be undone, the last one first; as
        `IStorageUndoable.undoLog` wants them."""
        if last < 0:
            last = first - last
        found, passed, table = [], 0, self._history.table()
        for metadata in self._history.backwards(table.packed) if first < last else ():
            if fault(table, metadata) or is_move(metadata):
                continue
            entry = _Entry(self._history, metadata)
            if filter is None or filter(entry):
                passed += 1
                if passed > first:
                    found.append(dict(entry, size=entry['size']))
                if passed >= last:
                    break
        return found

    def undo(self, transaction, id):
        """Store in `transaction` what undoes another one; gives the oids.  UndoError: nothing was
        stored."""
        pending, tid = self._commits[transaction], tid_of(id)
        pending.give()                  # what was stored counts
        table = pending.session.call(pending.session.core.begin_undo, pending.core, tid)
        metadata = pending.session.run(pending.session.core.transaction_info, tid)
        trouble = (fault(table, metadata) if metadata is not None
                   else PACKED if tid <= table.pruned else 'there is no such transaction')
        if trouble:
            raise UndoError(trouble)
        restored, errors = [], []
        for number, undone in enumerate(
                _prepare(pending.session, tid, sorted(set(metadata.oids)))):
            if number % UNDO_OBJECTS == 0:
                pending.session.call(
                    pending.session.core.begin_undo, pending.core, tid)  # it goes on
            try:
                restored.append(self._restored(pending, tid, undone))
            except UndoError as error:
                errors.append((p64(undone.oid), error.args[0]))
        if errors:
            raise MultipleUndoErrors(errors)
        self._commits.write_all(pending, restored)
        return [p64(oid) for oid, *_ in restored]

    def _restored(self, pending, tid, undone):
        """`(oid, base, data, tid of the data)` to be stored; UndoError."""
        oid, base, same, before = undone
        written = pending.core.records.get(oid)     # by this transaction: maybe an undo as well
        if written is not None:
            base, same = written.base, written.data is None and written.data_tid == tid
        if same:
            return oid, base, None, before
        present = self._data(oid, base) if written is None else self._written(written)
        undone = self._data(oid, tid)
        # The pickles of all blobs are equal.
        current = base if written is None else written.data is None and written.data_tid
        if present == undone and (not (present and self._is_blob(present)) or current
                                  and have_same_content(self._reads, pending, oid, current, tid)):
            return oid, base, None, before
        if before is None or present is None or undone is None:
            raise UndoError('it was created or deleted, and changed by a later transaction')
        try:
            return oid, base, self._resolve(p64(oid), p64(base), p64(tid), self._data(oid, before),
                                            present), None
        except ConflictError:
            raise UndoError('it was changed by a later transaction')

    def _data(self, oid, tid):
        """The data of this revision, or None if it is a deletion."""
        try:
            return self._reads.load_serial(p64(oid), p64(tid))
        except POSKeyError:
            return None

    def _written(self, record):
        if record.data is not None:
            return unpack(record.encoding, record.checksum, record.data, record.oid, None)
        return None if record.data_tid is None else self._data(record.oid, record.data_tid)


def _prepare(session, tid, oids):
    """Undones of all these objects; UndoError.  Storages are asked for many at once, and for the
    next ones while they look these up."""
    cluster_id, placement, groups = session.call(_grouped, session.core, oids)
    waiting = deque(_pieces(oids, groups, placement))
    asked = deque()
    while waiting or asked:
        while waiting and len(asked) < UNDO_WINDOW:
            piece = waiting.popleft()
            asked.append((piece, session.call(session.core.prepare_undo, tid, piece)))
        piece, operation = asked.popleft()
        try:
            found = session.wait(operation)
        except NoRevision as error:
            raise UndoError(str(error))
        if type(found) is Regroup:              # they can't be read together any more
            if session.core.table_of != cluster_id:
                raise SiteChanged()             # by another placement, objects would be left out
            waiting.extend(_pieces(piece, found.groups, placement))
        else:
            yield from found


def _grouped(core, oids):
    """Return the table's cluster id and placement, and the groups of these objects' partitions."""
    placement = core.table.placement
    return core.table_of, placement, core.groups(sorted(set(placement.of_oids(oids))))


def _pieces(oids, groups, placement):
    """The objects of each group of rows, in lists of UNDO_OBJECTS at most."""
    for group in map(set, groups):
        mine = placement.within(oids, group)
        for i in range(0, len(mine), UNDO_OBJECTS):
            yield mine[i:i + UNDO_OBJECTS]
