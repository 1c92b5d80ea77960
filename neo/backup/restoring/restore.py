"""Restoring a point in time into a cluster or a FileStorage: a migration from a backup."""
import os
from bisect import bisect_right
from collections.abc import Callable, Iterable, Iterator
from functools import cached_property, partial
from itertools import accumulate, pairwise
from typing import Any

from ZODB.POSException import POSKeyError
from ZODB.utils import p64, u64

from ...cli.progress import UNKNOWN_BLOBS, Blobs
from ...client.blobs.imports import ForeignBlob
from ...client.exception import NoBlobFile
from ...client.packing.deletions import is_of_pack
from ...cluster.table.facts import Facts, beyond
from ...cluster.table.policies import for_restore
from ...copying.blob_sizes import BlobSizes
from ...copying.cluster import NEOSide
from ...copying.filestorage import NewFileSide
from ...copying.migration import Differ, Migration
from ...copying.sides import Side
from ...history.records import PACKED, Past, Revision, past_of
from ...protocol.packets import NoteRestore
from ...protocol.types import MAX_TID, HoldKind, Policies, StoredMetadata, Upstream
from ..source.source import Source, State
from ..store.branches import Branch
from ..store.directory import Directory
from ..store.entries import STORED_BLOB, Assembly, Entry, by_transaction, transactions
from ..store.errors import Damaged
from ..store.file_format import Summary
from .blob_search import blobs_of
from .removals import Removals


class BackupSide(Side):
    """A branch up to a point in time.  Large data is kept in the directory `spool`.  The stored
    entries pass through `available`."""

    size: Any

    def __init__(self, directory: Directory, branch: Branch, point: int, spool: str,
                 available: Callable[[Iterator[Entry]], Iterator[Entry]] = iter) -> None:
        super().__init__(directory.path)
        self._available = available
        self.point, self.spool, self.contents = point, spool, directory.contents
        self._directory = directory
        self._chain = [(file, last) for file, last in branch.chain if file.name.after < point]
        self.size = sum(file.transactions for file, _ in self._chain)
        self.has_blobs = any(file.blobs for file, _ in self._chain)
        self.lost_records = branch.lost_records()
        self.read_bytes = 0             # an estimate, of `stored_transactions`
        holes = [hole for hole in branch.packed_holes() if hole.start <= point]
        self._starts = [hole.start for hole in holes]
        self._stops = list(accumulate([hole.stop for hole in holes], max))
        self._facts = facts_at(directory, branch, point)
        self.packed_later = max(file.facts.packed if file.facts else file.packed
                                for file in directory.intact.values())
        # Restores with the same identity store the same, as far as both go.
        first = branch.chain[0][0]
        self.rewrite = max(file.name.rewrite for file, _ in branch.chain)
        self.identity = (first.cluster_id, first.began, branch.number, branch.files[0].history,
                         holes, self._facts.packed, self.rewrite)

    def facts(self) -> Facts:
        return self._facts

    def oid_was_used(self, oid: int) -> None:
        self._facts = self._facts._replace(next_oid=max(self._facts.next_oid, oid + 1))

    def transactions(self, start: int = 0) -> Iterator[Past]:
        assert not start                # what is restored depends on all before it
        removals, in_files = Removals(), dict[int, ForeignBlob]()

        def read(entry: Entry) -> Iterable[bytes]:
            """Spool only the blobs that have no content file."""
            if entry[0] != STORED_BLOB:
                return self.contents.read_blob(entry)
            size, digest = entry[6:]
            open_file = partial(self.contents.open, digest, size)
            in_files[entry[1]] = ForeignBlob(open_file, size, digest)
            return ()

        entries = self._available(self._directory.stored_entries(self._chain, self.point))
        for past, removed in transactions(entries, self.spool, read):
            blobs = {oid: in_files.pop(oid, spooled) for oid, spooled in past.blobs.items()}
            in_files.clear()
            # References to a lost object must not lead to a new one that gets its oid.
            removed += [it for it in self.lost_records.get(past.tid, ()) if it > removals.highest]
            revisions = list(map(Revision, removals.deletions(removed, removals.highest)))
            for oid, data, data_tid in past.revisions:
                if data_tid is not None and self.is_packed(data_tid):
                    data_tid = None
                revisions.append(Revision(oid, data, data_tid))
                removals.see(oid, data is not None)
            self.position += 1
            # An undo would go back to what may be missing.
            yield past._replace(revisions=revisions, blobs=blobs,
                                status=PACKED if past.tid <= self._facts.packed else past.status)
        self.oid_was_used(removals.highest)

    def stored_transactions(self, after: int, last: int) -> Iterator[
            tuple[StoredMetadata, Iterator[Entry]]]:
        """Yield the transactions above `after`, up to `last`, with their stored entries.  Only the
        files that have them are opened."""
        for (file, end), (start, stop) in zip(self._chain, pairwise(self._offsets)):
            if min(end, last) > max(after, file.name.after):
                entries = self._available(self._directory.stored_entries([(file, end)], last))
                for number, (metadata, own) in enumerate(by_transaction(entries), 1):
                    if metadata.tid > after:
                        yield metadata, own
                        in_files = start + (stop - start) * number // file.transactions
                        self.read_bytes = in_files + self._blob_sizes.up_to(metadata.tid)

    def bytes_up_to(self, tid: int) -> int:
        """Estimate the size of the transactions up to this one, with their blobs."""
        return self._file_bytes_up_to(tid) + self._blob_sizes.up_to(tid)

    def _file_bytes_up_to(self, tid: int) -> int:
        for (file, end), (start, stop) in zip(self._chain, pairwise(self._offsets)):
            if tid < end:
                first = max(file.name.after, file.first - 1)
                return start + (stop - start) * max(0, tid - first) // (file.name.last - first)
        return self._offsets[-1]

    @cached_property
    def _offsets(self) -> list[int]:
        return [0, *accumulate([self._directory.size([file.name]) for file, _ in self._chain])]

    @cached_property
    def _blob_sizes(self) -> BlobSizes:
        sizes = BlobSizes()
        for file, last in self._chain:
            for blob in blobs_of(self._directory, file, min(last, self.point)):
                sizes.add(blob.tid, blob.size)
        return sizes

    def blob_progress(self, tid: int) -> Blobs:
        try:
            return self._blob_sizes.progress_at(tid)
        except Damaged:                 # the restore reports it, after what comes before it
            return UNKNOWN_BLOBS

    def is_packed(self, tid: int) -> bool:
        at = bisect_right(self._starts, tid)
        return bool(at) and tid <= self._stops[at - 1]


class ClusterSide(NEOSide):
    """A cluster, read back as for a backup: blobs need no files, whatever wrapper stored them."""

    def __init__(self, source: Source, spool: str,
                 unavailable: Callable[[Exception], None]) -> None:
        # A cluster has already accepted the ids in the backup.
        super().__init__('cluster %s' % source.name, source.storage, unavailable, future=True)
        self._source, self._spool = source, spool

    def transactions(self, start: int = 0) -> Iterator[Past]:
        return self.resume(self._read, start)

    def adopt_settings(self, facts: Facts) -> list[str]:
        """Adopt them with a margin: the source may have allocated oids after the last file."""
        return super().adopt_settings(facts._replace(next_oid=beyond(facts.next_oid)))

    def adopt_policies(self, policies: Policies) -> list[str]:
        return self.retry(self._facts.adopt_policies, for_restore(policies))

    def read_state(self) -> State:
        return self.retry(self._source.read_state)

    def lacks_file(self, oid: int, tid: int) -> bool:
        """Return whether the cluster has this revision, but not as a blob."""
        try:
            self.retry(self.cluster.reads.blob, oid, tid)
        except POSKeyError as error:
            return isinstance(error, NoBlobFile)
        return False

    def upstream(self) -> Upstream | None:
        """Return the cluster that this one follows, if it is a standby."""
        table = self.cluster.table()
        return table.upstream if table.follows else None

    def note_checkpoint(self, numbers: tuple[int, ...] = ()) -> tuple[int, ...]:
        """Return the checkpoint that the primary keeps, after replacing it by any `numbers`."""
        return tuple(self.ask(NoteRestore(numbers)).numbers)

    def prepare_import(self) -> None:
        """Hold packs back, and drop the oids that were taken before the settings were adopted."""
        self._hold(HoldKind.IMPORT, 0)
        self.cluster.imports.forget_oids()

    def _read(self, start: int) -> Iterator[Past]:
        source = self._source
        for metadata, entries in source.stored_transactions(start, source.read_state().last + 1):
            read = partial(source.read_entry, metadata.tid)
            for past, _ in transactions(entries, self._spool, read, keeps_blobs=False):
                yield past


class FileSide(NewFileSide):
    """A FileStorage, read back in the same way.  Blobs are recognized by their files."""

    def __init__(self, path: str, blob_dir: str | None, spool: str) -> None:
        super().__init__(path, blob_dir)
        self._spool = spool

    def transactions(self, start: int = 0) -> Iterator[Past]:
        for transaction in self._iterate(start):
            assembly = Assembly(self._spool)
            blobs = {}
            for record in transaction:
                oid = u64(record.oid)
                assembly.add(oid, record.data, record.data_txn and u64(record.data_txn))
                path = self._has_files and self.storage.fshelper.getBlobFilename(
                    record.oid, record.tid)
                if path and os.path.exists(path):
                    blobs[oid] = ForeignBlob(partial(open, path, 'rb'))
            yield past_of(transaction, assembly.revisions(), blobs)

    def lacks_file(self, oid: int, tid: int) -> bool:
        """Return whether the FileStorage has this revision, but no blob file for it."""
        if os.path.exists(self.storage.fshelper.getBlobFilename(p64(oid), p64(tid))):
            return False
        try:
            return bool(self.storage.loadSerial(p64(oid), p64(tid)))
        except POSKeyError:
            return False


class Restore(Migration):

    source: BackupSide
    exclusive_as = 'restore'

    def comparable(self, ours: Past, theirs: Past) -> Any:
        """Accept the status that an attempt to restore a later point, after a pack, has given."""
        if theirs.status == PACKED and theirs.tid <= self.source.packed_later:
            theirs = theirs._replace(status=ours.status)
        return super().comparable(ours, theirs)

    def _prepare(self) -> None:
        self._announce()
        super()._prepare()

    def _differ(self, ours: Past | None, theirs: Past) -> Differ:
        return self._foreign(theirs.tid)

    def _foreign(self, tid: int) -> Differ:
        return Differ(
            '%s is not empty, and its transaction %#018x is not part of this restore. Use %s%s' % (
                self.destination.name, tid, self.destination.replacement,
                '. A restore cannot be resumed once --keep has removed what it had restored'
                if self.source.rewrite else ''))


def facts_at(directory: Directory, branch: Branch, point: int) -> Facts:
    """Return the facts for a restore of this point in time.  Later packs do not count; oids that
    were given out later do, and so do a later `pack-gc false` and the latest policies."""
    files = [(file, min(last, point), most) for file, last, most in _bounded(branch)
             if file.name.after < point]
    known = [Facts(file.packed) if file.facts is None else file.facts
             for file, last, _ in files if file.name.last <= last]
    packed = max([facts.packed for facts in known], default=0)
    collected = max([facts.collected for facts in known], default=0)
    for file, last, most in files:
        for hole in file.holes:
            if hole.packed and hole.start <= last:
                packed, collected = max(packed, min(hole.stop, most)), max(collected, hole.stop)
    for file, last, most in reversed(files):
        # The summary does not say when the pack ran, but its deletions do.
        if most > packed and (file.name.last > last or file.facts is None and file.level):
            packed = max(packed, min(most, _last_collection(directory, file, last)))
    newest = [other.files[-1] for other in directory.branches
              if other.files and other.side == branch.side
              and (other.copy == branch.copy or not other.is_incomplete)][-1:]
    settings = [*[file for file, _, _ in files[-1:]], *newest]
    latest = next((file.facts for file in newest if file.facts), Facts())
    return Facts(packed, collected,
                 max([file.facts.next_oid for file in directory.intact.values() if file.facts],
                     default=0),
                 all(file.facts.collects for file in settings if file.facts),
                 min(packed, branch.absent), latest.policies,
                 branch.has_placeholders).up_to(point)


def _bounded(branch: Branch) -> Iterator[tuple[Summary, int, int]]:
    """Yield the chain, each file with the highest tid to which the cluster may have been packed
    when it was written.  NEO 2.1 recorded that only at the beginning of each file."""
    later = [*[file.packed for file, _ in branch.chain[1:]], MAX_TID]
    for (file, last), most in zip(branch.chain, later):
        yield file, last, most if file.facts is None else file.facts.packed


def _last_collection(directory: Directory, file: Summary, last: int) -> int:
    """Return the tid of the last transaction of a pack in this file, up to `last`; 0 if none."""
    found = by_transaction(directory.stored_entries([(file, last)], last))
    return max((metadata.tid for metadata, _ in found if is_of_pack(metadata)), default=0)
