"""Restoring into a cluster.  A checkpoint covers only what the storages have verified.  One thread
reads, one sends, and one has the storages verify
(docs/design/restore-copying.md, "Into a cluster")."""
from collections import deque
from collections.abc import Callable, Generator, Iterator
from concurrent.futures import Future, ThreadPoolExecutor
from contextlib import closing, contextmanager, suppress
from functools import partial
from typing import NamedTuple

from transaction.interfaces import TransientError

from ...backup.store.workers import ahead
from ...cli.progress import Progress
from ...client.exception import NEOStorageError
from ...client.importing.bulk import BulkWriter
from ...client.importing.import_batch import BROUGHT_BACK
from ...cluster.records.digests import MODULUS
from ...cluster.table.facts import Facts
from ...cluster.table.partition_table import PartitionTable
from ...protocol.checksum import checksum
from ...protocol.limits import MiB
from ...protocol.types import NO_BUCKETS
from ..cluster.digests import digest_of, existing
from ..cluster.restored import RestoredCluster
from ..errors import Differ
from ..transfers.base import never
from .portions import Mismatch, Portion, Portions, Rules
from .removals import Removals
from .restore import Restore
from .source import BackupSource

SEGMENT = 16 * MiB              # bytes that are verified together, and then never again
SCALE = 4                       # portions in a batch: see limits.IMPORT_FACTOR
AHEAD = 2                       # portions that are read while two batches keep the storages busy


class Checkpoint(NamedTuple):
    """So many transactions, up to `tid`, are verified.  Their oids are all below `oids`."""
    tid: int = 0
    transactions: int = 0
    oids: int = 0


class ClusterRestore(Restore):
    """Imports records as they were stored, unless the plan chooses a compression.  In a standby,
    references to buckets and the metadata of packed transactions stay as they are too, and anything
    but an exact copy is refused."""

    target: RestoredCluster

    def __init__(self, source: BackupSource, target: RestoredCluster, progress: Progress,
                 stop: Callable[[], bool] = never, on_copy: Callable[[], None] | None = None,
                 segment: int = SEGMENT) -> None:
        super().__init__(source, target, progress, stop, on_copy=on_copy)
        plan = source.plan
        self._rules = Rules(True, plan.standby, None if plan.standby else plan.compress)
        self._segment = segment
        self._verified = Checkpoint()

    def run(self, quick: bool = False) -> None:
        """Import and verify what the target lacks.  If it has the earlier transactions in another
        form, as `neomigrate` copies them, compare and copy as applications see them."""
        self._state = self.target.read_state()
        facts = self.target.facts()
        in_bucket = (facts.policies.blobs if facts.policies else NO_BUCKETS).current is not None
        rules = self._rules._replace(keeps_chunks=self._rules.for_standby or not in_bucket)
        self._rules = rules
        self._key = self._key_of(rules)
        self._verified = Checkpoint(self.source.plan.kept)
        key, checkpoint = self._checkpoint(facts)
        if key == self._key:
            self._verified = max(self._verified, checkpoint)
        self.skipped = self._verified.transactions
        with suppress(Mismatch):
            while not self._attempt():
                pass
            return
        if rules.for_standby:
            raise Differ('%s is not empty, and not an exact copy of the backup. Use a cluster'
                         ' that is new or was emptied by `neoctl truncate 0x0`, which permanently'
                         ' erases all of its data' % self.target.name)
        super().run()

    def _checkpoint(self, facts: Facts) -> tuple[int | None, Checkpoint]:
        """Return the key of an earlier run, and its checkpoint if the target still reaches that."""
        key, *numbers = self.target.note_checkpoint() or (None,)
        if len(numbers) != len(Checkpoint._fields):
            return key, Checkpoint()
        checkpoint = Checkpoint(*numbers)
        if checkpoint.tid > self._state.last or facts.packed > self.source.facts().packed:
            return key, Checkpoint()
        return key, checkpoint

    def _key_of(self, rules: Rules) -> int:
        described = repr((self.source.restore_key(), self._state.history, rules))
        return int.from_bytes(checksum(described.encode())[:7])

    def _attempt(self) -> bool:
        """Continue from the last checkpoint.  Return False after a failure that may pass."""
        source = self.source
        target = self.target
        start = self._verified
        try:
            self.last = self._last_tid()
            if self.last > source.point:
                raise self._foreign(self.last)
            earlier = partial(existing, target.client.internals, start.tid)
            removals = Removals(start.oids - 1, earlier)
            if start.tid < self.last:
                self._pass(removals, compares=True)
            self.compared = self._verified.transactions - self.skipped
            self._prepare()
            target.prepare_import()
            try:
                self._pass(removals, compares=False)
            except Mismatch as error:
                raise Differ('%s differs from what was copied, %s' % (target.name, error))
            self._last_tid()
        except TransientError as error:
            target.client.unavailable(error)
            return False
        self.copied = self._verified.transactions - self.skipped - self.compared
        self.last = self._verified.tid
        source.oid_was_used(removals.highest)
        return True

    def _last_tid(self) -> int:
        state = self.target.read_state()
        if state.past != self._state.past:
            raise NEOStorageError(BROUGHT_BACK)
        return state.last

    def _pass(self, removals: Removals, compares: bool) -> None:
        """Verify the transactions that the target has, or import and verify the others."""
        stored = self.source.stored
        after = self._verified.tid
        last = self.last if compares else self.source.point
        doing = 'comparing' if compares else 'copying'
        self.progress.start(doing, stored.bytes_up_to(after), stored.bytes_up_to(last), True)
        scale = SCALE if self._segment >= SEGMENT else 1
        with _thread('read') as reader, _thread('verify') as verifier, closing(Portions(
                self.source, self.target, self._rules, removals, compares, scale)) as portions:
            read = self._watched(ahead(reader, portions.read(after, last), AHEAD))
            if compares:
                self._verify(verifier, read, last)
            else:
                self._verify(verifier, self._imported(read, portions.is_suitable), 0)
        self.progress.end(stored.bytes_up_to(last), self._verified.transactions)

    def _watched(self, portions: Iterator[Portion]) -> Generator[Portion]:
        count = self._verified.transactions
        for portion in portions:
            self._update(portion.position, count)
            count += len(portion.described)
            yield portion.completed()

    # -- importing --------------------------------------------------------------------------------
    def _imported(self, portions: Iterator[Portion],
                  is_suitable: Callable[[PartitionTable], bool]) -> Generator[Portion]:
        """Import the portions.  Yield each batch as one portion without records, once it is
        committed."""
        imports = self.target.client.internals.imports
        writer: BulkWriter[Portion] = imports.writer(self._state.past)
        batch = None
        digest = 0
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
                    batch = None
                    digest = 0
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
    def _verify(self, verifier: ThreadPoolExecutor, portions: Generator[Portion],
                end: int) -> None:
        """Have the storages digest each segment.  Segments are contiguous, and reach at least up to
        `end`, so that anything else in the target shows too."""
        asked = deque[Future[None]]()
        start = reached = self._verified
        size = digest = 0
        try:
            for portion in portions:
                size += portion.size
                digest += portion.digest
                if portion.described:
                    count = reached.transactions + len(portion.described)
                    metadata, _ = portion.described[-1]
                    reached = Checkpoint(metadata.tid, count, portion.highest + 1)
                    if size >= self._segment:
                        asked.append(verifier.submit(self._check, start, reached, digest))
                        start = reached
                        size = digest = 0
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
        stored = digest_of(self.target.client.internals, start.tid, reached.tid)
        if stored != digest % MODULUS:
            raise Mismatch('in the transactions after %#018x, up to %#018x'
                           % (start.tid, reached.tid))
        if self._verified == start:     # else an earlier segment has failed
            self.target.note_checkpoint((self._key, *reached))
            self._verified = reached


@contextmanager
def _thread(name: str) -> Iterator[ThreadPoolExecutor]:
    """Yield an executor with one thread.  A second Ctrl-C does not wait for it."""
    executor = ThreadPoolExecutor(1, 'neobackup ' + name)
    waits = True
    try:
        yield executor
    except KeyboardInterrupt:
        waits = False
        raise
    finally:
        executor.shutdown(waits, cancel_futures=True)
