"""Restoring into a cluster: one thread reads, one sends, and one has the storages verify
(docs/design/backups.md, "Restores")."""
from collections import deque
from collections.abc import Callable, Generator, Iterator
from concurrent.futures import Future, ThreadPoolExecutor
from contextlib import closing, contextmanager, suppress
from functools import partial
from typing import NamedTuple

from transaction.interfaces import TransientError

from ...cli.progress import Progress
from ...client.exception import NEOStorageError
from ...client.importing.bulk import BulkWriter
from ...client.importing.import_batch import BROUGHT_BACK
from ...cluster.records.digests import MODULUS
from ...cluster.table.cluster_version import is_finalized
from ...cluster.table.partition_table import PartitionTable
from ...copying.migration import Differ
from ...protocol.checksum import checksum
from ...protocol.limits import MiB
from ...protocol.types import NO_BUCKETS
from ..store.workers import ahead
from .portions import Mismatch, Portion, Portions, Rules
from .removals import Removals
from .restore import BackupSide, ClusterSide, Restore
from .verifying import digest_of, existing

SEGMENT = 16 * MiB              # bytes that are verified together, and then never again
SCALE = 4                       # portions in a batch: see limits.IMPORT_FACTOR
AHEAD = 4                       # portions that are read before they are needed


class Checkpoint(NamedTuple):
    """So many transactions, up to `tid`, are verified.  Their oids are all below `oids`."""
    tid: int = 0
    transactions: int = 0
    oids: int = 0


class ClusterRestore(Restore):
    """Imports records as they were stored.  `compress` encodes them again.  With `for_standby`,
    references to buckets and the metadata of packed transactions stay as they are too, and anything
    but an exact copy is refused."""

    source: BackupSide
    destination: ClusterSide

    def __init__(self, source: BackupSide, destination: ClusterSide, progress: Progress,
                 stop: Callable[[], bool] = lambda: False, compress: str | None = None,
                 for_standby: bool = False, segment: int = SEGMENT,
                 on_copy: Callable[[], None] | None = None) -> None:
        super().__init__(source, destination, progress, stop, on_copy=on_copy)
        self._rules = Rules(True, for_standby, compress)
        self._segment = segment
        self._verified = Checkpoint()

    def run(self, quick: bool = False) -> None:
        """Import and verify what the destination lacks.  If it has the earlier transactions in
        another form, as `neomigrate` copies them, compare and copy as applications see them."""
        destination = self.destination
        self._state, facts = destination.read_state(), destination.facts()
        in_bucket = (facts.policies.blobs if facts.policies else NO_BUCKETS).current is not None
        rules = self._rules._replace(keeps_chunks=self._rules.for_standby or not in_bucket)
        key, *numbers = destination.note_checkpoint() or (None,)
        is_usable = len(numbers) == len(Checkpoint._fields) and (
            numbers[0] <= self._state.last and facts.packed <= self.source.facts().packed)
        for tried in self._possible_rules(rules, key):
            self._rules, self._key = tried, self._key_of(tried)
            resumes = is_usable and key == self._key
            self._verified = Checkpoint(*numbers) if resumes else Checkpoint()
            self.skipped = self._verified.transactions
            with suppress(Mismatch):
                while not self._attempt():
                    pass
                return
        if rules.for_standby:
            raise Differ('%s is not empty, and not an exact copy of the backup. Use a cluster'
                         ' that is new or was emptied by `neoctl truncate 0x0`' % destination.name)
        super().run()

    def _possible_rules(self, rules: Rules, key: int | None) -> list[Rules]:
        """Return the rules to try in turn.  A restore that began before the destination was
        finalized continues with old checksums.  The `key` of its checkpoint may be lost."""
        old, new = rules._replace(old_checksums=True), rules._replace(old_checksums=False)
        if not is_finalized(self.destination.cluster.table()):
            return [old]
        return [old, new] if key == self._key_of(old) else [new, old]

    def _key_of(self, rules: Rules) -> int:
        described = repr((self.source.identity, self._state.history, rules))
        return int.from_bytes(checksum(described.encode())[:7])

    def _attempt(self) -> bool:
        """Continue from the last checkpoint.  Return False after a failure that may pass."""
        source, destination, start = self.source, self.destination, self._verified
        try:
            self.last = self._last_tid()
            if self.last > source.point:
                raise self._foreign(self.last)
            removals = Removals(start.oids - 1, partial(existing, destination.cluster, start.tid))
            if start.tid < self.last:
                self._pass(removals, True)
            self.compared = self._verified.transactions - self.skipped
            self._prepare()
            destination.prepare_import()
            try:
                self._pass(removals, False)
            except Mismatch as error:
                raise Differ('%s differs from what was copied, %s' % (destination.name, error))
            self._last_tid()
        except TransientError as error:
            destination.unavailable(error)
            return False
        self.copied = self._verified.transactions - self.skipped - self.compared
        self.last = self._verified.tid
        source.oid_was_used(removals.highest)
        return True

    def _last_tid(self) -> int:
        state = self.destination.read_state()
        if state.past != self._state.past:
            raise NEOStorageError(BROUGHT_BACK)
        return state.last

    def _pass(self, removals: Removals, compares: bool) -> None:
        """Verify the transactions that the destination has, or import and verify the others."""
        source, after = self.source, self._verified.tid
        last = self.last if compares else source.point
        self.progress.start('comparing' if compares else 'copying', source.bytes_up_to(after),
                            source.bytes_up_to(last), True)
        # A storage of NEO 2.2 would write a large batch twice.
        scale = SCALE if self._state.is_finalized and self._segment >= SEGMENT else 1
        with _thread('read') as reader, _thread('verify') as verifier, closing(Portions(
                source, self.destination, self._rules, removals, compares, scale)) as portions:
            read = self._watched(ahead(reader, portions.read(after, last), AHEAD))
            self._verify(verifier, read if compares else self._imported(read, portions.is_suitable),
                         last if compares else 0)
        self.progress.end(source.bytes_up_to(last), self._verified.transactions)

    def _watched(self, portions: Iterator[Portion]) -> Generator[Portion, None, None]:
        count = self._verified.transactions
        for portion in portions:
            self._update(portion.position, count)
            count += len(portion.described)
            yield portion.completed()

    # -- importing --------------------------------------------------------------------------------
    def _imported(self, portions: Iterator[Portion],
                  is_suitable: Callable[[PartitionTable], bool]) -> Generator[Portion, None, None]:
        """Import the portions.  Yield each batch as one portion without records, once it is
        committed."""
        writer: BulkWriter[Portion] = self.destination.cluster.imports.writer(self._state.past)
        batch, digest = None, 0
        try:
            for portion in portions:
                if batch is None:
                    while writer.must_wait() or writer.has_result():
                        yield writer.wait()
                    batch = writer.begin(portion, is_suitable)
                batch.add(portion.records, portion.size)
                digest += portion.digest
                if portion.described:
                    batch.note = portion._replace(records=[], size=batch.size, digest=digest)
                    batch.end(portion.described)
                    batch, digest = None, 0
            while writer.under_way:
                yield writer.wait()
        except (Exception, GeneratorExit):
            # The next attempt must know how far this one has come.
            if batch is not None:
                writer.under_way.pop().fail(NEOStorageError('given up'))
            while writer.under_way:
                writer.wait()           # its error is the cause of those that follow
            raise

    # -- verifying --------------------------------------------------------------------------------
    def _verify(self, verifier: ThreadPoolExecutor, portions: Generator[Portion, None, None],
                end: int) -> None:
        """Have the storages digest each segment.  Segments are contiguous, and reach at least up to
        `end`, so that anything else in the destination shows too."""
        asked = deque[Future[None]]()
        start = reached = self._verified
        size = digest = 0
        try:
            for portion in portions:
                size, digest = size + portion.size, digest + portion.digest
                if portion.described:
                    count = reached.transactions + len(portion.described)
                    reached = Checkpoint(portion.described[-1][0].tid, count, portion.highest + 1)
                    if size >= self._segment:
                        asked.append(verifier.submit(self._check, start, reached, digest))
                        start, size, digest = reached, 0, 0
                while asked and (asked[0].done() or len(asked) > 2):
                    asked.popleft().result()
        finally:
            portions.close()
        reached = reached._replace(tid=max(reached.tid, end))
        if reached != start:
            asked.append(verifier.submit(self._check, start, reached, digest))
        while asked:
            asked.popleft().result()

    def _check(self, start: Checkpoint, reached: Checkpoint, digest: int) -> None:
        if digest_of(self.destination.cluster, start.tid, reached.tid) != digest % MODULUS:
            raise Mismatch('in the transactions after %#018x, up to %#018x'
                           % (start.tid, reached.tid))
        if self._verified == start:     # else an earlier segment has failed
            self.destination.note_checkpoint((self._key, *reached))
            self._verified = reached


@contextmanager
def _thread(name: str) -> Iterator[ThreadPoolExecutor]:
    """Yield an executor with one thread.  A second Ctrl-C does not wait for it."""
    executor, waits = ThreadPoolExecutor(1, 'neobackup ' + name), True
    try:
        yield executor
    except KeyboardInterrupt:
        waits = False
        raise
    finally:
        executor.shutdown(waits, cancel_futures=True)
