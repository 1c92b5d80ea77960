"""Undoing transactions (docs/design/transactions.md).

An undo is an ordinary transaction: it stores each object again as it was before, by a pointer to
that revision, or merged with what later transactions have made of it.
"""
from binascii import Error, a2b_base64, b2a_base64
from collections import deque
from collections.abc import Callable, Iterator
from contextlib import suppress

from ZODB.POSException import ConflictError, MultipleUndoErrors, POSKeyError, UndoError
from ZODB.utils import p64

from ...cluster.placement import Placement
from ...cluster.table.partition_table import PartitionTable
from ...protocol.limits import UNDO_OBJECTS, UNDO_WINDOW
from ...protocol.types import Record, StoredMetadata, Undone
from ..core.client import Client
from ..core.operation import Operation
from ..encoding.records import pack
from ..exception import NoRevision, SiteChanged
from ..history.scans import Regroup
from ..session.access import Session
from .procedure import Commit

NORMAL = ' '                    # the status of a transaction that ZODB lets be undone
PACKED = 'the transaction cannot be undone: the database has been packed since'

Groups = list[tuple[int, ...]]          # of partitions


def id_of(tid: int) -> bytes:
    """What `undo` takes to name a transaction: as that of a FileStorage, its tid in base64."""
    return b2a_base64(p64(tid), newline=False)


def tid_of(id: bytes | str) -> int:
    """UndoError if there can be no such transaction."""
    try:
        tid = a2b_base64(id)
    except (Error, ValueError):
        tid = b''
    if len(tid) != 8 or tid[0] > 0x7f:
        raise UndoError('%r is not a transaction id' % (id,))
    return int.from_bytes(tid, 'big')


def fault(table: PartitionTable, metadata: StoredMetadata) -> str | None:
    """Why, by this table, the transaction with these StoredMetadata can't be undone, or None."""
    if metadata.tid <= table.packed:
        return PACKED
    if metadata.status != NORMAL:
        return 'the transaction is not undoable: its status is %r' % metadata.status
    return None


class Undo:
    """Undoes transaction `tid` within a commit.  The pickles of all blobs are equal, so for those
    that `is_blob(data)` recognizes, `are_equal_blobs(undo, oid, tid)` compares the contents."""

    def __init__(self, commit: Commit, tid: int, is_blob: Callable[[bytes], bool],
                 are_equal_blobs: Callable[['Undo', int, int], bool]) -> None:
        self.commit = commit
        self.tid = tid
        self._is_blob = is_blob
        self._are_equal_blobs = are_equal_blobs

    def run(self) -> list[Record]:
        """Store the records, and return them.  After an UndoError, nothing was stored."""
        commit = self.commit
        commit.flush()                  # the undo builds on what the commit has stored
        table = self.keep_alive()
        metadata = commit.session.run(commit.core.transaction_info, self.tid)
        if metadata is None:
            raise UndoError(PACKED if self.tid <= table.pruned else 'there is no such transaction')
        if reason := fault(table, metadata):
            raise UndoError(reason)
        records = []
        errors = []
        oids = sorted(set(metadata.oids))
        for number, undone in enumerate(_prepare(commit.session, self.tid, oids)):
            if number % UNDO_OBJECTS == 0:
                self.keep_alive()
            try:
                records.append(self._record(undone))
            except UndoError as error:
                errors.append((p64(undone.oid), error.args[0]))
        if errors:
            raise MultipleUndoErrors(errors)
        commit.store_all(records)
        return records

    def keep_alive(self) -> PartitionTable:
        """Make packs wait for the commit, and note that it is not idle.  Return the table."""
        commit = self.commit
        return commit.session.call(commit.core.begin_undo, commit.transaction, self.tid)

    def _record(self, undone: Undone) -> Record:
        commit = self.commit
        base: int | None
        oid, base, is_unchanged, before = undone
        current: int | None = base      # the revision that has the object's present data, if any
        written = commit.transaction.records.get(oid)           # perhaps by another undo
        if written is not None:
            base = written.base
            current = written.data_tid if written.data is None else None
            is_unchanged = current == self.tid
        pointer = pack(commit.compress, oid, base, commit.imposed, None, before)
        if is_unchanged:
            return pointer
        if written is not None and written.data is not None:
            present = commit.data_of(written)
        else:
            present = self._load(oid, current)
        undone_data = self._load(oid, self.tid)
        if present == undone_data:
            if not present or not self._is_blob(present):
                return pointer
            if current and self._are_equal_blobs(self, oid, current):
                return pointer
        restored = self._load(oid, before)
        if restored is None or present is None or undone_data is None:
            raise UndoError('it was created or deleted, and changed by a later transaction')
        try:
            merged = commit.resolver.tryToResolveConflict(
                p64(oid), p64(base), p64(self.tid), restored, present)
        except ConflictError:
            raise UndoError('it was changed by a later transaction')
        return pack(commit.compress, oid, base, commit.imposed, merged)

    def _load(self, oid: int, tid: int | None) -> bytes | None:
        """Return the data of this revision, or None for a deletion."""
        if tid is not None:
            with suppress(POSKeyError):
                return self.commit.resolver.loadSerial(p64(oid), p64(tid))
        return None


def _prepare(session: Session, tid: int, oids: list[int]) -> Iterator[Undone]:
    """Undones of all these objects; UndoError.  Storages are asked for many at once, and for the
    next ones while they look these up."""
    cluster_id, placement, groups = session.call(_grouped, session.core, oids)
    waiting = deque(_pieces(oids, groups, placement))
    asked = deque[tuple[list[int], Operation]]()
    while waiting or asked:
        while waiting and len(asked) < UNDO_WINDOW:
            piece = waiting.popleft()
            asked.append((piece, session.call(session.core.prepare_undo, tid, piece)))
        piece, operation = asked.popleft()
        try:
            found = session.wait(operation)
        except NoRevision as error:
            raise UndoError(str(error)) from error
        if type(found) is Regroup:              # they can't be read together any more
            if session.core.table_of != cluster_id:
                raise SiteChanged()             # by another placement, objects would be left out
            waiting.extend(_pieces(piece, found.groups, placement))
        else:
            yield from found


def _grouped(core: Client, oids: list[int]) -> tuple[bytes, Placement, Groups]:
    """Return the table's cluster id and placement, and the groups of these objects' partitions."""
    placement = core.table.placement
    return core.table_of, placement, core.groups(sorted(set(placement.of_oids(oids))))


def _pieces(oids: list[int], groups: Groups, placement: Placement) -> Iterator[list[int]]:
    """The objects of each group of rows, in lists of UNDO_OBJECTS at most."""
    for group in map(set, groups):
        mine = placement.within(oids, group)
        for i in range(0, len(mine), UNDO_OBJECTS):
            yield mine[i:i + UNDO_OBJECTS]
