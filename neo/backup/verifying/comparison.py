"""`--check` with a cluster: comparing a branch with it (docs/design/backups.md, "Comparison")."""
from collections.abc import Iterable, Iterator
from hashlib import sha256
from heapq import merge
from itertools import chain, groupby, islice
from typing import Any, NamedTuple

from ...cli.progress import Progress
from ...client.encoding.compression import decompress
from ...cluster.formatting import count, duration
from ...cluster.ids import tid_text, time_of
from ...protocol.checksum import checksum
from ...protocol.types import CHUNKS
from ..source.pauses import Pace
from ..source.salvage import Consent
from ..source.source import BackupClient
from ..store.branches import Branch
from ..store.directory import Directory
from ..store.entries import CHUNK, METADATA, REMOVED, STORED, Entry, Oids
from ..store.errors import BackupError
from ..store.file_format import LOST_METADATA, Loss
from .losses import NAMED, shared_with

BACKUP, CLUSTER = SIDES = 'backup', 'cluster'
DELETION = b''


class Transaction(NamedTuple):
    """`records` has a digest for each oid: DELETION, or None if a pack has removed the record."""
    tid: int
    side: str
    metadata: tuple[Any, ...]
    records: dict[int, bytes | None]


class Comparison:
    """Compares in one pass over both.  For `share`, see Pace.  With `kept`, the cluster is to be
    rolled back to that transaction, which no pack has passed, and only the history up to there is
    compared.  After `run`, `problems` has the differences, and `result` says what was compared."""

    def __init__(self, directory: Directory, branch: Branch, source: BackupClient,
                 progress: Progress, share: float | None, kept: int = 0) -> None:
        self._kept = kept
        self._directory, self._branch, self._source = directory, branch, source
        self._progress, self._pace = progress, Pace(share, source.count_commits)
        self._state = source.read_state()
        self._differences = self._transactions = 0
        self._differing_transactions = 0
        # The objects whose latest revision so far is only on the other side.
        self._lacks = {side: Oids() for side in SIDES}
        self._consent = Consent(set(branch.losses(branch.last)))
        self._lost_oids: dict[int, list[int]] = {}      # by tid
        for loss in self._consent.accepted:
            if loss.is_revision:
                self._lost_oids.setdefault(loss.tid, []).append(loss.oid)
        self.problems: list[str] = []
        self.result = ''

    def run(self) -> None:
        """Raises BackupError if there is nothing to compare, or Damaged."""
        branch, first = self._branch, self._state
        shared = self._shared_range()
        self._pace.begin(shared)
        self._progress.start('comparing', 0, sum(
            file.transactions for file, _ in branch.chain if file.name.after < shared), False)
        read = self._source.stored_transactions(1, shared + 1, consent=self._consent)
        served = chain.from_iterable(entries for _, entries in read)
        for tid, found in groupby(merge(
                self._digested(BACKUP, self._directory.stored_entries(branch.chain, shared)),
                self._digested(CLUSTER, served)), lambda digested: digested.tid):
            before = self._differences
            self._compare(tid, {digested.side: digested for digested in found})
            if self._differences > before:
                self._differing_transactions += 1
            if tid == self._kept:
                self._check_kept_state()
        later, oldest = self._read_later(shared)
        self._progress.clear()
        self._state = self._source.read_state()
        if self._state.past != first.past:
            raise BackupError('the cluster was rolled back during the comparison: repeat it')
        if self._differences > NAMED:
            self.problems.append('and %s' % count(self._differences - NAMED, 'more difference'))
        self._report_lost(shared)
        self.result = self._describe(shared, later, oldest)

    def _shared_range(self) -> int:
        """Return the tid up to which both should have the same transactions."""
        branch, state = self._branch, self._state
        if self._kept:                  # the cluster may have been restored from another one
            return self._kept
        if branch.origin is None or branch.origin.cluster_id != state.cluster_id:
            raise BackupError('%s does not hold a backup of this cluster %s, so they cannot be'
                              ' compared' % (self._directory.path, self._source.name))
        shared = shared_with(branch, state)
        if not shared:
            raise BackupError('branch %d has no transaction of the current timeline of the cluster:'
                              ' make a backup' % branch.number)
        if branch.origin.history == state.history and state.last < shared:
            self.problems.append('the cluster ends at %s, before the backup does: it may have been'
                                 ' restored from an old copy' % tid_text(state.last))
        return min(shared, state.last)

    def _digested(self, side: str, entries: Iterable[Entry]) -> Iterator[Transaction]:
        """Yield each transaction, with digests that do not depend on how its data is stored."""
        found, blob = Transaction(0, side, (), {}), None
        for entry in chain(entries, [(METADATA, 0)]):
            self._pace.worked(found.tid)
            if blob is not None:
                if entry[0] == CHUNK:
                    blob[2].update(entry[1])
                    continue
                found.records[blob[0]], blob = blob[1] + blob[2].digest(), None
            kind, oid = entry[:2]
            if kind == METADATA:
                if found.tid:
                    yield found
                found = Transaction(entry[1], side, tuple(entry[3:7]), {})
            elif kind == REMOVED:
                found.records[oid] = None
            elif oid < CHUNKS:
                digest = DELETION if entry[4] is None else checksum(decompress(entry[2], entry[4]))
                if kind == STORED:
                    found.records[oid] = digest
                elif entry[7] is None:
                    blob = oid, digest, sha256()
                else:
                    found.records[oid] = digest + entry[7]

    def _compare(self, tid: int, found: dict[str, Transaction]) -> None:
        saved, served = found.get(BACKUP), found.get(CLUSTER)
        if saved is None and tid > self._branch.absent:
            return self._differ('the backup lacks transaction %#018x' % tid)
        if saved and (served is None or saved.metadata != served.metadata) and (
                Loss(tid, LOST_METADATA) not in self._consent.accepted) and (
                not self._has_reached('pruned', tid)):
            return self._differ(('the cluster lacks transaction %#018x' if served is None else
                                 'the metadata of transaction %#018x differs') % tid)
        ours, theirs = [side.records if side else {} for side in (saved, served)]
        for oid in self._lost_oids.get(tid, ()):
            ours[oid] = theirs[oid] = None
        for oid in ours.keys() | theirs.keys():
            one, other = ours.get(oid), theirs.get(oid)
            what = None
            if one is None and other is not None and saved and oid not in ours:
                what = 'the backup lacks %s'
            elif other is None and one is not None and not self._has_reached('packed', tid):
                what = 'the cluster lacks %s'
            elif one != other and one is not None and other is not None:
                what = '%s differs'
            if what:
                self._differ(what % ('object %#x of transaction %#018x' % (oid, tid)))
            for side, own, foreign in (BACKUP, one, other), (CLUSTER, other, one):
                is_lacking = bool(foreign) and own is None and not what
                if is_lacking or oid in self._lacks[side]:
                    self._lacks[side].set(oid, is_lacking)
        self._transactions += saved is not None
        self._progress.update(self._transactions, self._transactions)

    def _check_kept_state(self) -> None:
        """Report the objects that the cluster lacks at this point.  A later revision is no excuse,
        since the rollback removes it."""
        for oid in self._lacks[CLUSTER]:
            self._differ('the cluster lacks object %#x as of %s' % (oid, tid_text(self._kept)))

    def _has_reached(self, field: str, tid: int) -> bool:
        """Return whether packs have come so far.  One may have run since the comparison began."""
        if getattr(self._state, field) < tid:
            self._state = self._source.read_state()
        return bool(getattr(self._state, field) >= tid)

    def _differ(self, text: str) -> None:
        self._differences += 1
        if self._differences <= NAMED:
            self.problems.append(text)

    def _read_later(self, shared: int) -> tuple[int, int]:
        """Return the number and the first tid of the transactions that only the cluster has.  They
        explain why a pack has removed the earlier revisions of their objects."""
        number = oldest = 0
        lacks, last = self._lacks[CLUSTER], self._source.read_state().last
        for metadata in self._source.storage.internals.history.stored_metadata(
                shared + 1, last + 1):
            number, oldest = number + 1, oldest or metadata.tid
            for oid in metadata.oids:
                if oid in lacks:
                    lacks.set(oid, False)
        return number, oldest

    def _report_lost(self, shared: int) -> None:
        """Report the latest revisions that one side lacks: no pack removes those."""
        state, origin = self._state, self._branch.origin
        assert origin is not None
        if state.pruned > shared or state.lacks_deletions(origin.history):
            del self._lacks[CLUSTER]    # the transactions that have deleted them may be gone
        for side, oids in self._lacks.items():
            if total := sum(1 for _ in oids):
                self.problems.append('the %s lacks the latest revision of %s: %s%s' % (
                    side, count(total, 'object'), ', '.join(map(hex, islice(oids, NAMED))),
                    ', …' * (total > NAMED)))

    def _describe(self, shared: int, later: int, oldest: int) -> str:
        branch = self._branch
        verb = 'equals'
        number = self._transactions
        if self.problems:
            verb = 'differs from'
            number = self._differing_transactions
        text = 'branch %d %s cluster %s' % (branch.number, verb, self._source.name)
        if number or not self.problems:     # a lost object is no difference in one transaction
            text += ' in ' + count(number, 'transaction')
        text += ', up to ' + tid_text(shared)
        if self._consent.accepted:
            text += ', except for the accepted losses'
        if branch.origin and branch.origin.history != self._state.history:
            text += '\nthe cluster has since been rolled back or promoted'
        if not later:
            return text + '\nthe backup has the last transaction of the cluster'
        return text + '\nthe backup is %s behind; the oldest of them was committed %s ago' % (
            count(later, 'transaction'), duration(max(0, int(self._state.time - time_of(oldest)))))
