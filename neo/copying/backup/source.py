"""A point in time of a backup as a source.  What the backup lacks is restored without only if the
operator agrees, and no oid that its cluster has used is allocated again."""
from collections.abc import Iterable, Iterator
from contextlib import AbstractContextManager, contextmanager, nullcontext
from copy import copy
from functools import partial
from typing import Self

from ...backup.store.branches import Branch
from ...backup.store.directory import Directory
from ...backup.store.entries import STORED, STORED_BLOB, Entry, selected, transactions
from ...backup.store.errors import BackupError, Damaged, DamagedContent
from ...backup.store.file_format import LOST_BLOB, LOST_METADATA, Loss
from ...cli.console import Console
from ...cli.progress import UNKNOWN_BLOBS, Blobs
from ...client.blobs.imports import ForeignBlob
from ...cluster.formatting import count
from ...cluster.ids import tid_text
from ...cluster.table.facts import Facts
from ...history.errors import MigrationError
from ...history.records import PACKED, Past, Revision
from ...protocol.types import Encoding
from ..cluster.restored import RestoredCluster
from ..endpoints import Cursor, Destination, Gap, Identity, Source, Target, Wanted
from ..filestorage.target import RestoredFile
from ..plan import Plan
from .admission import admitting
from .blob_search import BlobSearch
from .changes import changes_in, no_bytes
from .facts import facts_at
from .removals import Removals
from .stored import StoredHistory

INCOMPLETE = "the cluster's data was incomplete when this point was backed up"
COMPRESSIONS = {Encoding.ZLIB: 'zlib', Encoding.ZSTD: 'zstd'}


class BackupSource(Source):
    """`is_default` says that the operator has chosen neither the branch nor the point.  `stored`
    and `spool` exist after `survey`."""

    is_live = False
    noun = 'restore'
    later_settings: Facts | None = None         # of a cluster that has succeeded this one
    _facts: Facts

    def __init__(self, directory: Directory, branch: Branch, point: int, is_default: bool,
                 blobs: BlobSearch, plan: Plan, console: Console) -> None:
        super().__init__(directory.path, plan, console)
        self.directory = directory
        self.branch = branch
        self.point = point
        self.blobs = blobs
        self.to_resume = 'the command with --at %#018x --branch %d' % (point, branch.number)
        self.reached = 0                # the last tid that was restored before damage was found
        self.compression = 'no'         # of the last compressed record that `changes` has seen
        self._is_default = is_default
        self._losses: list[Loss] = []   # except for those of `blobs`

    def identity(self) -> Identity:
        ends = [other.files[-1] for other in self.directory.branches
                if other.files and other.copy == self.branch.copy]
        return Identity(self.branch.files[0].cluster_id, ends[-1].history, ends[-1].facts)

    def facts(self) -> Facts:
        return self._facts

    def gap(self) -> Gap | None:
        if not self.branch.is_incomplete_at(self.point):
            return None
        if self.plan.standby:
            return Gap(INCOMPLETE, INCOMPLETE + ': seed the standby from another one')
        return Gap(INCOMPLETE, INCOMPLETE + ': refresh from another one')

    def unmarked_pack(self, last: int) -> int:
        return 0

    def left_behind(self) -> list[str]:
        lines = ['lost: %s: the cluster had no intact copy' % (loss,) for loss in self._losses]
        return [*lines, *self.blobs.warnings()]

    def reader(self) -> None:
        return None

    def exception(self) -> str:
        """Return what a claim of success has to add."""
        if self._losses:
            return ', except for the lost data that is listed above'
        if self.blobs.lost:
            return ', except for the lost data of %s' % count(len(self.blobs.lost), 'blob')
        return ''

    @property
    def rewrite(self) -> int:
        """How often --keep has rewritten a file of the branch."""
        return max(file.name.rewrite for file, _ in self.branch.chain)

    def restore_key(self) -> tuple[object, ...]:
        """Restores with the same key store the same, as far as both go.  A checkpoint has a
        checksum of its `repr`."""
        first, _ = self.branch.chain[0]
        return (first.cluster_id, first.began, self.branch.number, self.branch.files[0].history,
                self.stored.holes, self._facts.packed, self.rewrite)

    # -- its history ------------------------------------------------------------------------------
    def transactions(self, start: int = 0) -> Iterator[Past]:
        assert not start                # what is restored depends on all before it
        removals = Removals()
        contents = self.directory.contents
        in_files: dict[int, ForeignBlob] = {}

        def read(entry: Entry) -> Iterable[bytes]:
            """Spool only the blobs that have no content file."""
            if entry[0] != STORED_BLOB:
                return contents.read_blob(entry)
            size, digest = entry[6:]
            in_files[entry[1]] = ForeignBlob(partial(contents.open, digest, size), size, digest)
            return ()

        for past, removed in transactions(self.stored.entries(), self.spool, read):
            blobs = {oid: in_files.pop(oid, spooled) for oid, spooled in past.blobs.items()}
            in_files.clear()
            revisions = self._revisions_to_restore(past, removed, removals)
            # An undo would go back to what may be missing.
            status = PACKED if past.tid <= self._facts.packed else past.status
            self.cursor.position += 1
            yield past._replace(revisions=revisions, blobs=blobs, status=status)
        self.oid_was_used(removals.highest)
        self.cursor.size = self.cursor.position     # the last file may go beyond the point

    def _revisions_to_restore(self, past: Past, removed: list[int],
                              removals: Removals) -> list[Revision]:
        # References to a lost object must not lead to a new one that gets its oid.
        lost = [oid for oid in self.stored.lost_records.get(past.tid, ()) if oid > removals.highest]
        revisions = list(map(Revision, removals.deletions(removed + lost, removals.highest)))
        for oid, data, data_tid in past.revisions:
            if data_tid is not None and self.stored.is_packed(data_tid):
                data_tid = None
            revisions.append(Revision(oid, data, data_tid))
            removals.see(oid, data is not None)
        return revisions

    def oid_was_used(self, oid: int) -> None:
        self._facts = self._facts._replace(next_oid=max(self._facts.next_oid, oid + 1))

    def first_from(self, tid: int) -> Past | None:
        return next((past for past, _ in self.changes(tid - 1)), None)

    def blob_progress(self, tid: int) -> Blobs:
        try:
            return self.stored.blob_sizes.progress_at(tid)
        except Damaged:                 # the restore reports it, after what comes before it
            return UNKNOWN_BLOBS

    # -- one state --------------------------------------------------------------------------------
    def changes(self, after: int) -> Iterator[tuple[Past, list[int]]]:
        entries = map(self._note_compression, self._entries(after, self.point))
        lost_records = self.stored.lost_records
        highest = -1
        for past, oids in changes_in(entries, self._collected()):
            if lost_records and not after:
                # A deletion keeps a lost oid from being reused.
                oids += [oid for oid in lost_records.get(past.tid, ()) if oid > highest]
                highest = max([highest, *oids])
            if past.tid > after:
                yield past, oids

    def _collected(self) -> int:
        """A later file may show that a collection before the point has finished."""
        tids = [file.facts.collected for file in self.branch.files if file.facts]
        return max([self._facts.collected, *[tid for tid in tids if tid <= self.point]])

    def _note_compression(self, entry: Entry) -> Entry:
        if entry[0] == STORED:
            self.compression = COMPRESSIONS.get(entry[2], self.compression)
        return entry

    def revisions(self, after: int, last: int, wanted: Wanted) -> Iterator[Past]:
        def wanted_in_range(tid: int) -> set[int]:
            return wanted(tid) if tid > after else set()

        entries = selected(self._entries(after, last), wanted_in_range, self.plan.blobs)
        read = no_bytes
        if self.plan.blobs:
            entries = self.blobs.available(entries)
            read = self.directory.contents.read_blob
        for past, _ in transactions(entries, self.spool, read):
            yield past

    def _entries(self, after: int, last: int) -> Iterator[Entry]:
        """Yield the stored entries of the files that this range touches."""
        later = [(file, end) for file, end in self.branch.chain if end > after]
        return self.directory.stored_entries(later, last)

    # -- the steps of a job -----------------------------------------------------------------------
    def survey(self, spool: str, destination: Destination) -> None:
        self.accept_losses(self.branch.losses(self.point))
        self.spool = spool
        self.stored = StoredHistory(self.directory, self.branch, self.point, self.blobs.available)
        self.cursor = Cursor(size=self.stored.transactions)
        self.may_have_blobs = self.stored.has_blobs
        self._facts = facts_at(self.directory, self.branch, self.point)
        if later := self.later_settings:
            self._facts = self._facts._replace(policies=later.policies,
                                               collects=self._facts.collects and later.collects)
        # How far the cluster was ever packed, also after the point.
        self.packed_later = max(file.facts.packed if file.facts else file.packed
                                for file in self.directory.intact.values())
        if self.stored.has_blobs and not destination.takes_blobs:
            raise BackupError('the backup has blobs: specify a directory with --blob-dir')

    def accept_losses(self, losses: list[Loss]) -> None:
        """Refuse to restore without what the backup has left out, unless the operator agrees."""
        self._losses = [loss for loss in losses if loss.kind != LOST_BLOB]
        if self.plan.standby:
            for loss in losses:
                if loss.kind != LOST_METADATA:
                    raise BackupError(
                        'the backup lacks %s, and a standby must be an exact copy. Replace or'
                        ' delete the object, pack, and make a backup with --full' % (loss,))
        elif self._losses and not self.plan.lost_blobs:
            raise BackupError('the backup lacks %s, which the cluster had lost; --list shows all'
                              ' losses. Use --lost-blobs to restore all the rest'
                              % (self._losses[0],))

    def admitting(self, target: Target) -> AbstractContextManager[object]:
        if isinstance(target, RestoredCluster):
            return admitting(target, self.directory, self.branch, self.plan)
        return nullcontext()

    def for_verification(self) -> Self:
        self.blobs.forget()
        return copy(self)               # reading changes its facts

    def begin(self, target: Target) -> None:
        assert isinstance(target, RestoredFile | RestoredCluster)
        if self.plan.blobs:
            self.blobs.begin(self.branch, self.point, target, self.plan.history, self.plan.kept)
        self._console.inform('restoring %s from branch %d'
                             % (tid_text(self.point), self.branch.number))
        if self.gap() is None:
            self._mention_alternatives()

    def _mention_alternatives(self) -> None:
        directory = self.directory
        if directory.ends_incomplete:
            self._console.notify('later backups have incomplete data: --list shows them')
        elif len(directory.branches) > 1 and self._is_default and len(directory.sides) == 1:
            self._console.notify('that is the newest of %d branches: --list shows the others'
                                 % len(directory.branches))

    @contextmanager
    def transferring(self, target: Target) -> Iterator[None]:
        was_empty = not target.last_tid()       # never advise removing other data
        try:
            yield
        except Damaged:
            if (was_empty or self.reached) and not self.plan.refresh:
                self.reached = target.last_tid()
            raise

    def recover(self, error: MigrationError) -> bool:
        if not isinstance(error, DamagedContent):
            return False
        if not self.blobs.can_retry(error):
            raise BackupError('the restore is incomplete: %s' % error)
        self._console.notify('%s. Looking for another copy' % error)
        return True
