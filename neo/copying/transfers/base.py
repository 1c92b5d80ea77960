"""What all transfers guarantee: the target is marked before its first write, holds a prefix of the
copy whenever the transfer ends, and adopts the facts of a pack only once it is complete."""
from abc import ABC, abstractmethod
from collections.abc import Callable, Iterator
from itertools import islice
from typing import NamedTuple, Self

from ...cli.progress import Blobs, Progress
from ...client.importing.batcher import BATCH_TRANSACTIONS
from ...client.importing.imports import batches
from ...cluster.ids import tid_text
from ...cluster.table.facts import Facts
from ...history.errors import Interrupted, MigrationError
from ...history.records import Past, digest, without_pointers
from ..endpoints import Batch, Source, Target
from ..errors import Differ, SourcePacked, reading
from .counts import Counts


class Copied(NamedTuple):
    """A batch that has not been read back yet."""
    first: int
    last: int
    transactions: int
    digest: bytes | None
    blob_bytes: int


def never() -> bool:
    return False


class Transfer(ABC):
    """`stop()` says whether the operator wants it to end.  Unless `to_check`, what is copied cannot
    be read back.  `on_copy()` is called once, before the first transaction is written.

    A job enters it, and calls `transfer`, `check`, `check_alone`, `verify` and `finish` in turn."""

    exclusive_as = ''           # what it is called, if no other client may commit meanwhile

    def __init__(self, source: Source, target: Target, progress: Progress,
                 stop: Callable[[], bool] = never, to_check: bool = True,
                 on_copy: Callable[[], None] | None = None,
                 batch: int = BATCH_TRANSACTIONS) -> None:
        self.source = source
        self.target = target
        self.progress = progress
        self.stop = stop
        self.to_check = to_check
        self.batch = batch
        self._on_copy = on_copy
        self._watchers: list[Callable[[Past], None]] = []
        self._cursor = source.cursor

        self.last = 0               # the last transaction that the target has
        self.skipped = 0            # transactions that it had, and that were only counted
        self.compared = 0           # those that it had, and that were compared
        self.copied = 0
        self.checked = False        # all that were copied have been read back
        self.has_surplus = False    # the target was seen to have what the source has not
        self.source_counts = Counts()
        self.target_counts = Counts()
        self._unread: list[Copied] = []
        self._cut_short: Exception | None = None    # why the rest was not copied

        self.dropped: list[str] = []    # the facts that the target does not keep, in words
        self._facts = Facts()           # of the source, when the transfer began
        self._carries_facts = False
        self._lacks_settings = False
        self._packed = 0                # how far the target counts as packed

    def __enter__(self) -> Self:
        return self

    def __exit__(self, kind: object, error: BaseException | None, traceback: object) -> None:
        return

    @abstractmethod
    def transfer(self, quick: bool = False) -> None:
        """Compare what the target has, and copy the rest.  Raises Differ, or Interrupted."""

    @abstractmethod
    def verify(self) -> None:
        """Read both endpoints again from the beginning, and compare everything."""

    def description(self) -> str | None:
        """Say what the finished copy holds, unless that is the whole history."""
        return None

    @property
    def total(self) -> int:
        return self.skipped + self.compared + self.copied

    def watch(self, watcher: Callable[[Past], None]) -> None:
        """Have the watcher called for each transaction that has been copied."""
        self._watchers.append(watcher)

    # -- what is copied ---------------------------------------------------------------------------
    def _transactions(self, start: int) -> Iterator[Past]:
        return self.source.transactions(start)

    def _current_facts(self) -> Facts:
        return self.source.facts()

    def _final_facts(self) -> Facts:
        return self._current_facts()

    def _blob_progress(self, after: int) -> Blobs:
        return self.source.blob_progress(after)

    def read(self, start: int = 0) -> Iterator[Past]:
        """Yield the transactions from this tid on, as the target will have them."""
        with reading(self.source.name):
            for past in self._transactions(start):
                if past.tid > self.last:
                    past = without_pointers(past, self._packed)
                yield self.target.fit(past)

    # -- facts ------------------------------------------------------------------------------------
    def carry_facts(self) -> None:
        """Copy the facts of the history as well.  Call this first, and `finish` last."""
        self._carries_facts = True
        self._facts = self._current_facts()
        self._lacks_settings = True
        self._packed = self.target.facts().packed

    def finish(self, packed: int = 0) -> None:
        """Have the complete copy adopt the facts of its source, and count as `packed` at least up
        to that tid.  More can be copied afterwards.  Raises SourcePacked."""
        if not self._carries_facts:
            return
        facts = self._final_facts()
        facts = facts._replace(packed=max(facts.packed, packed))
        if facts.packed > max(self._facts.packed, self.last):
            raise SourcePacked('%s was packed up to %s during the copy, so %s may lack objects'
                               % (self.source.name, tid_text(facts.packed), self.target.name))
        if self.last:
            self.dropped = self.target.adopt_settings(facts)
            self.dropped += self.target.adopt_pack(facts.up_to(self.last))
        self._packed = self.target.facts().packed

    # -- comparing --------------------------------------------------------------------------------
    def begin(self) -> None:
        """Start from what the target has now."""
        self.last = self.target.last_tid()
        self._reset_counts()
        self._unread.clear()

    def _reset_counts(self) -> None:
        self.skipped = self.compared = self.copied = 0
        self.source_counts = Counts()
        self.target_counts = Counts()

    def accept(self, ours: Past, theirs: Past) -> None:
        """Count a transaction that both endpoints have, once the copy's blobs are known to exist.
        """
        self.target.verify_blobs(theirs)
        if len(theirs.revisions) > len(ours.revisions):
            self.has_surplus = True
        self.source_counts.add(ours)
        self.target_counts.add(theirs)
        self.progress.add_blobs(ours.blob_bytes())

    def check(self) -> None:
        """Read back what was copied, and compare its checksums with those of what was read."""
        assert self.to_check
        if self._unread:
            self._read_back()
        self.checked = True

    def _read_back(self) -> None:
        total = sum([copied.transactions for copied in self._unread])
        blobs = Blobs(total=sum([copied.blob_bytes for copied in self._unread]))
        self.progress.start('checking', 0, total, False, blobs)
        theirs = map(self.target_counts.add, self.target.transactions(self._unread[0].first))
        done = 0
        for copied in self._unread:
            if digest(islice(theirs, copied.transactions)) != copied.digest:
                raise Differ('%s differs from what was copied, in transactions %#018x to %#018x'
                             % (self.target.name, copied.first, copied.last))
            done += copied.transactions
            self.progress.add_blobs(copied.blob_bytes)
            self._update(done, done)
        self.progress.end(done, done)
        self._unread.clear()

    def check_alone(self) -> None:
        """Raise Differ if another client has added anything to a copy that cannot bear that."""
        if self.exclusive_as and self.target.last_tid() != self.last:
            raise Differ('another client has committed to %s during the %s'
                         % (self.target.name, self.exclusive_as))

    # -- writing ----------------------------------------------------------------------------------
    def copy_from(self, start: int) -> None:
        """Copy everything from this tid on, which follows the target's last transaction."""
        self._copy(self.read(start))

    def _copy(self, transactions: Iterator[Past]) -> None:
        self._prepare()
        self._start('copying', self.last)
        self._cut_short = None
        for batch in self.target.write(self._batches(transactions)):
            self._note_written(batch)
        if self._cut_short:
            raise self._cut_short
        self._end(self.copied)

    def _prepare(self) -> None:
        """Call this before writing, once the comparison has shown that the target is right."""
        if self._lacks_settings:
            self.target.adopt_settings(self._facts)
            self._lacks_settings = False

    def _announce(self) -> None:
        if self._on_copy:
            self._on_copy()
            self._on_copy = None

    def _batches(self, transactions: Iterator[Past]) -> Iterator[Batch]:
        """End early instead of raising, so that the target waits for the batches under way."""
        try:
            for batch in batches(transactions, self.batch):
                if self.stop():
                    raise Interrupted
                with reading(self.source.name):     # the files of its blobs
                    checksum = digest(batch) if self.to_check else None
                self._announce()
                yield Batch(batch, self._cursor.position, checksum)
        except (Interrupted, MigrationError) as error:
            self._cut_short = error

    def _note_written(self, batch: Batch) -> None:
        written = batch.transactions
        self.last = written[-1].tid
        self.copied += len(written)
        for past in written:
            self.source_counts.add(past)
            for watcher in self._watchers:
                watcher(past)
        blob_bytes = sum([past.blob_bytes() for past in written if past.blobs])
        if self.to_check:
            copied = Copied(written[0].tid, self.last, len(written), batch.digest, blob_bytes)
            self._unread.append(copied)
        self.progress.add_blobs(blob_bytes)
        self.progress.update(batch.position, self.copied)

    # -- progress ---------------------------------------------------------------------------------
    def _start(self, doing: str, after: int = 0) -> None:
        cursor = self._cursor
        blobs = self._blob_progress(after)
        self.progress.start(doing, cursor.position, cursor.size, cursor.in_bytes, blobs)

    def _update(self, position: int, transactions: int) -> None:
        self.progress.update(position, transactions)
        if self.stop():
            raise Interrupted

    def _end(self, transactions: int) -> None:
        self.progress.shorten(self._cursor.size)
        self.progress.end(self._cursor.position, transactions)
