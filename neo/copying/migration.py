"""Copying the past of one storage into another one, and comparing both."""
from collections import deque, namedtuple
from contextlib import contextmanager
from itertools import chain, islice

from ..cli.progress import Blobs, Progress
from ..client.importing.batcher import BATCH_TRANSACTIONS
from ..client.importing.imports import batches
from ..cluster.ids import moment, tid_at, tid_text
from ..cluster.table.facts import Facts
from ..history.errors import Interrupted, MigrationError, reason
from ..history.records import Past, difference, digest, lacks_what_was_packed, without_pointers
from ..protocol.limits import CLOCK_TOLERANCE
from ..protocol.types import MAX_OID, MAX_TID, MOST_AHEAD, MOST_OIDS_AHEAD
from .counts import Counts
from .sides import Batch, DamagedSource, Highest, SourcePacked, not_indexed

# How many transactions `--quick` compares.
QUICK = 1000

# A batch that was copied: tids of the first and the last transaction, how many, their checksum,
# and the size of their blobs.
Copied = namedtuple('Copied', 'first last count digest blob_bytes')


class Differ(MigrationError):
    """The destination holds something else."""


class OidTooHigh(MigrationError):
    """The source has an object with this `oid`."""

    def __init__(self, text: str, oid: int) -> None:
        super().__init__(text)
        self.oid = oid

    def as_damage(self, name: str) -> DamagedSource:
        """Return the error for a FileStorage whose index does not have that object."""
        return not_indexed(name, self.oid)


@contextmanager
def reading(source):
    """What goes wrong in the source must not be taken for something in the destination, which is
    tried again maybe."""
    try:
        yield
    except (MigrationError, Interrupted):
        raise
    except Exception as error:
        raise MigrationError('%s cannot be read: %s' % (source.name, reason(error)))


def survey(source, progress, now, future=False):
    """Look at all there is, and refuse what can't be copied, before anything is changed; `now` is
    what the clock says, in seconds since 1970.  Gives a warning, or None: transactions may be ahead
    of the clock up to a year, or in any `future` if that is said; and so with oids."""
    with reading(source):
        highest = _survey_one_file(source, progress)
    progress.clear()
    source.rewind()
    return None if highest is None else check_ids(source.name, highest, now, future)


def _survey_one_file(source, progress: Progress) -> Highest | None:
    """Begin again after an error if a pack has replaced the file: the blob directory, for example,
    then lacks the files of the old revisions."""
    while True:
        inode = source.inode()
        progress.start('reading', 0, source.size, source.in_bytes)
        try:
            return source.survey(progress.update)
        except MigrationError:
            if source.inode() == inode:
                raise


def check_ids(name, highest, now, future):
    """MigrationError if no id could be given any more after these, which have been surveyed."""
    warning, last = None, '%s has transaction %#018x, of %s' % (
        name, highest.tid, moment(highest.tid))
    if highest.tid > MAX_TID:
        raise MigrationError('%s: a cluster cannot assign a later tid. Nothing was copied' % last)
    if highest.tid > tid_at(now + MOST_AHEAD) and not future:
        raise MigrationError(
            '%s, more than a year ahead of the clock of this machine. New transactions would get'
            ' even later timestamps. Nothing was copied. To accept that, use --future' % last)
    if highest.tid > tid_at(now + CLOCK_TOLERANCE):
        warning = ('%s, ahead of the clock of this machine. New transactions will get even later'
                   ' timestamps until the clock has caught up' % last)
    if highest.oid > MAX_OID:
        raise OidTooHigh(
            '%s has object %#x, above the limit of a cluster, %#x. Nothing was copied' % (
                name, highest.oid, MAX_OID), highest.oid)
    if highest.oid > MOST_OIDS_AHEAD and not future:
        raise OidTooHigh(
            '%s has object %#x, and new objects would get even higher oids. Nothing was copied. To'
            ' accept that, use --future' % (name, highest.oid), highest.oid)
    return warning


class Migration:
    """`stop()` says whether the user wants it to end.  Unless `to_check`, what is copied can't be
    checked afterwards.  `on_copy()` is called once, before the first transaction is written.

    A job enters it, and calls `transfer`, `check`, `check_alone`, `verify` and `finish` in turn."""

    exclusive_as = ''           # what it is called, if no other client may commit meanwhile

    def __init__(self, source, destination, progress, stop=lambda: False,
                 batch=BATCH_TRANSACTIONS, tail=QUICK, to_check=True, on_copy=None):
        self.source = source
        self.destination = destination
        self.progress = progress
        self.stop = stop
        self.batch = batch
        self.tail = tail
        self.to_check = to_check
        self._on_copy = on_copy
        self._watchers = []
        self.has_surplus = False    # the destination was seen to have what the source has not
        self.quick = False      # is only the end of what is there compared?
        self.compared = 0       # transactions found in the destination
        self.copied = 0         # … and brought there
        self.skipped = 0        # … and found by their number only
        self.source_counts, self.destination_counts = Counts(), Counts()
        self.checked = False    # was all of those read back, and compared?
        self.last = 0           # tid of the last one that is there
        self._cut_short = None  # why the others are not copied: an exception
        self._batches = []      # Copied
        self.dropped = []       # the facts that the destination does not keep, in words
        self._facts = Facts()   # of the source
        self._carries = False   # `carry_facts` was called
        self._adopts = False    # the destination is yet to adopt their settings
        self._packed = 0        # how far the destination counts as packed
        self._pruned = 0        # how far either side was known to be pruned

    def __enter__(self):
        return self

    def __exit__(self, kind, error, traceback):
        pass

    def watch(self, watcher):
        """Have `watcher(past)` called for each transaction that has been copied."""
        self._watchers.append(watcher)

    def transfer(self, quick=False):
        """Compare what the destination has, and copy the rest.  Raises Interrupted."""
        self.carry_facts()
        self.run(quick)

    @property
    def total(self):
        return self.skipped + self.compared + self.copied

    def carry_facts(self):
        """Copy the facts of the history as well.  Call this first, and `finish` last."""
        self._carries = True
        self._facts, self._adopts = self.source.facts(), True
        self._packed = self.destination.facts().packed

    def finish(self, packed=0):
        """Have the complete copy adopt the facts of its source, and count as `packed` at least up
        to that tid.  More can be copied afterwards."""
        if not self._carries:
            return
        source, destination = self.source, self.destination
        facts = self._final_facts()
        facts = facts._replace(packed=max(facts.packed, packed))
        if facts.packed > max(self._facts.packed, self.last):
            raise SourcePacked('%s was packed up to %s during the copy, so %s may lack objects'
                               % (source.name, tid_text(facts.packed), destination.name))
        if self.last:
            self.dropped = [*destination.adopt_settings(facts),
                            *destination.adopt_pack(facts.up_to(self.last))]
        self._packed = destination.facts().packed
        if source.branch_points():
            self.dropped.append('the branch points of %s: where it was truncated, or its start was'
                                ' forced' % source.name)

    def _final_facts(self):
        return self.source.facts()

    def check_alone(self):
        """Raise Differ if another client has added anything to a copy that cannot bear that."""
        if self.exclusive_as and self.destination.last_tid() != self.last:
            raise Differ('another client has committed to %s during the %s'
                         % (self.destination.name, self.exclusive_as))

    def begin(self):
        """From what the destination has now."""
        self.last = self.destination.last_tid()
        self._reset_counts()
        self._batches.clear()

    def _reset_counts(self) -> None:
        self.skipped = self.compared = self.copied = 0
        self.source_counts, self.destination_counts = Counts(), Counts()

    def accept(self, ours: Past, theirs: Past) -> None:
        """Count a transaction that both sides have, once the copy's blobs are known to exist."""
        self.destination.verify_objects(theirs)
        if len(theirs.revisions) > len(ours.revisions):
            self.note_surplus()
        self.source_counts.add(ours)
        self.destination_counts.add(theirs)
        self.progress.add_blobs(ours.blob_bytes())

    def note_surplus(self) -> None:
        self.has_surplus = True

    def run(self, quick=False):
        """Compare what is in the destination, and copy the rest."""
        self.quick = quick
        self.begin()
        start = self._skip() if quick and self.last else 0
        transactions = self.read(start)
        if self.last:
            self._start('comparing', max(0, start - 1))
            transactions = self._compare(transactions, start)
            self._end(self.compared)
        self._copy(transactions)

    def copy_from(self, start):
        """Copy all from this tid on, which follows the last one that is there."""
        self._copy(self.read(start))

    def read(self, start=0):
        with reading(self.source):
            yield from map(self._fit, self.source.transactions(start))

    def _fit(self, past):
        """Return the transaction as the destination will have it."""
        if past.tid > self.last:
            past = without_pointers(past, self._packed)
        return self.destination.fit(past)

    def comparable(self, ours, theirs):
        """Return both versions of a transaction without the differences that carried facts cause.
        """
        if theirs.tid <= max(self._facts.whole_from, self._packed):
            theirs = theirs._replace(status=ours.status)
        if self.source.hides_packs and theirs.tid <= self._packed:
            ours = ours.only(theirs.oids())
        return without_pointers(ours, self._packed), without_pointers(theirs, self._packed)

    def check(self):
        """Read back what was copied, and compare counts and checksums with what was read."""
        assert self.to_check
        if self._batches:
            number, total = 0, sum([copied.count for copied in self._batches])
            blobs = Blobs(total=sum([copied.blob_bytes for copied in self._batches]))
            self.progress.start('checking', 0, total, False, blobs)
            there = map(self.destination_counts.add,
                        self.destination.transactions(self._batches[0].first))
            for copied in self._batches:
                if digest(islice(there, copied.count)) != copied.digest:
                    raise Differ('%s differs from what was copied, in transactions %#018x to'
                                 ' %#018x' % (self.destination.name, *copied[:2]))
                number += copied.count
                self.progress.add_blobs(copied.blob_bytes)
                self._update(number, number)
            self.progress.end(number, number)
            self._batches.clear()
        self.checked = True

    def verify(self):
        """Compare everything, from the beginning."""
        self._reset_counts()
        self.source.rewind()
        self.source.distrust()
        self._start('verifying')
        missing = next(self._compare(self.read(), 0), None)
        if missing is not None:
            raise Differ('%s is missing transaction %#018x' % (self.destination.name, missing.tid))
        self._end(self.compared)
        self.checked = True

    def _start(self, doing, after=0):
        source = self.source
        self.progress.start(doing, source.position, source.size, source.in_bytes,
                            source.blob_progress(after))

    def _update(self, position, transactions):
        self.progress.update(position, transactions)
        if self.stop():
            raise Interrupted

    def _end(self, transactions):
        self.progress.end(self.source.position, transactions)

    def _skip(self):
        """The tid from which to compare the end of what is there."""
        tids, place = deque(maxlen=self.tail), self.source.position
        for tid in self.source.tids():
            if tid > self.last:
                break
            self.skipped += len(tids) == self.tail
            tids.append((tid, place))
            place = self.source.position
        if not tids or tids[-1][0] != self.last:
            if self.last <= self.source.facts().pruned:
                raise Differ('%s was packed after the copy was made, and no longer has its last'
                             ' transaction, %#018x. Use --follow, or copy everything again' % (
                                 self.source.name, self.last))
            raise Differ('the last transaction of %s, %#018x, is not in %s' % (
                self.destination.name, self.last, self.source.name))
        start, place = tids[0]
        self.source.rewind(place)
        return start

    def _compare(self, transactions, start):
        """Compare what the destination has, and return the rest of `transactions`."""
        ours = None
        for theirs in self.destination.transactions(start):
            ours = ours or next(transactions, None)
            while ours is not None and ours.tid < theirs.tid and self.may_be_pruned(ours):
                ours = next(transactions, None)
            if (ours is None or ours.tid > theirs.tid) and self.may_be_pruned(theirs):
                continue
            if ours != theirs and (ours is None or ours.tid != theirs.tid
                                   or difference(*self.comparable(ours, theirs))):
                raise self._differ(ours, theirs)
            self.accept(ours, theirs)
            ours = None
            self.compared += 1
            self._update(self.source.position, self.compared)
        return chain([ours], transactions) if ours else transactions

    def may_be_pruned(self, past):
        """Return whether it is an emptied transaction that one side may lack."""
        if past.revisions:
            return False
        if past.tid > self._pruned:
            self._pruned = max(self.source.facts().pruned, self.destination.facts().pruned)
        return past.tid <= self._pruned

    def _differ(self, ours, theirs):
        packed = self._packed_since(ours, theirs)
        if packed:
            return Differ(
                '%s was packed after the copy was made: %#018x is the first transaction that'
                ' differs. %s everything again, into %s' % (
                    packed.name, min(ours.tid, theirs.tid), 'Copy' if self.quick else
                    'If the last %d were not packed, use --quick. Otherwise copy' % self.tail,
                    self.destination.replacement))
        if ours is None or ours.tid != theirs.tid:
            tid = theirs.tid if ours is None else min(ours.tid, theirs.tid)
            where = self.destination if tid == theirs.tid else self.source
            return Differ('%s has a different history: transaction %#018x, the first that differs,'
                          ' is in %s only' % (self.destination.name, tid, where.name))
        if ours.blobs.keys() - theirs.blobs.keys():
            return MigrationError('%s is an incomplete copy: in transaction %#018x, %s. Keep %s,'
                                  ' which has the missing blobs' % (
                                      self.destination.name, ours.tid, difference(ours, theirs),
                                      self.source.name))
        return Differ('%s has a different history, starting at transaction %#018x: %s'
                      % (self.destination.name, ours.tid, difference(ours, theirs)))

    def _packed_since(self, ours, theirs):
        """The side of which a pack has removed what the other one has; None if they differ for
        another reason."""
        if ours is not None and (
                ours.tid == theirs.tid or self.last <= self.source.facts().pruned
                or any(tid == self.last for tid in self.source.tids())):
            for side, one, other in (self.source, ours, theirs), (self.destination, theirs, ours):
                if lacks_what_was_packed(one, other) or (
                        other.tid < one.tid and other.tid <= side.facts().pruned):
                    return side
        return None

    def _prepare(self):
        """Call this before writing, once the comparison has shown that the destination is right."""
        if self._adopts:
            self.destination.adopt_settings(self._facts)
            self._adopts = False

    def _announce(self):
        if self._on_copy:
            self._on_copy()
            self._on_copy = None

    def _copy(self, transactions):
        self._prepare()
        self._start('copying', self.last)
        self._cut_short = None
        # Without some of the batches if the user does not want to wait for them, or if the source
        # fails; those that are on their way then are waited for.
        for batch in self.destination.write(self._wanted(transactions)):
            first, self.last = batch.transactions[0].tid, batch.transactions[-1].tid
            self.copied += len(batch.transactions)
            for past in batch.transactions:
                self.source_counts.add(past)
                for watcher in self._watchers:
                    watcher(past)
            blob_bytes = sum([past.blob_bytes() for past in batch.transactions if past.blobs])
            if self.to_check:
                self._batches.append(Copied(first, self.last, len(batch.transactions),
                                            batch.digest, blob_bytes))
            self.progress.add_blobs(blob_bytes)
            self.progress.update(batch.position, self.copied)
        if self._cut_short:
            raise self._cut_short
        self._end(self.copied)

    def _wanted(self, transactions):
        try:
            for batch in batches(transactions, self.batch):
                if self.stop():
                    raise Interrupted
                with reading(self.source):      # the files of its blobs
                    checksum = digest(batch) if self.to_check else None
                self._announce()
                yield Batch(batch, self.source.position, checksum)
        except (Interrupted, MigrationError) as error:
            self._cut_short = error
