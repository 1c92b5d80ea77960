"""What stands above a client core: threads, and ZODB's part of a transaction.

A thread is a generator that yields operations of the client and gets their results, or yields a
number of seconds to sleep.  All run in the turns of the client's process, so they never meet within
one call.
"""
from contextlib import suppress
from functools import partial
from math import inf
from random import Random

from msgpack import packb, unpackb
from ZODB.POSException import ConflictError, POSKeyError
from ZODB.utils import p64, u64

from ..client.commit.reserving import NO_LOSS, loss_of
from ..client.core.operation import failed
from ..client.exception import (BrokenData, ClientReplaced, NoObject, NoRevision, OutcomeUnknown,
                                TransactionFailed)
from ..client.history.scans import Regroup
from ..client.load.loader import Loader
from ..client.load.request import Request
from ..cluster.ids import tid_at
from ..protocol.checksum import NO_DATA, record_checksum
from ..protocol.types import CHUNKS, MAX_TID, Encoding, Record
from . import history as outcome
from .access import SimulatedAccess
from .commits import WatchedCommit
from .read_connections import ReadConnections
from .turns import in_turns

PARTS = 300                     # of one iteration
REFERRED = 40                   # the lowest oids, which most runs use most
FORGETS = .5                    # chance that the changes since a snapshot were too many to remember


class GaveUp(Exception):
    """The application aborts this transaction by its own will."""


class Application:
    def __init__(self, world, process, history, rnd, read_share=0, request_type=Request):
        self.world = world
        self.process = process
        self.client = process.node
        self.label = process.label
        self.history = history
        self.rnd = rnd
        self.threads = 0                # that have not ended
        self.busy = 0                   # transactions that have begun and not ended
        self.stopping = False           # threads begin nothing any more
        self._waiting = {}              # id of an operation -> (operation, generator)
        self._delivering = self._welcomed = False
        self.slow = rnd.choice([.0001, .001, .02])      # threads don't run at once
        self.readers = ReadConnections(self, read_share)
        self.loader = Loader(request_type=request_type)
        self.access = SimulatedAccess(self)
        self._attach()

    def _attach(self):
        self.process.after_step = self.after_step
        self.process.on_interrupt = self.replace
        self.client.prefetches.readers = self.readers

    def spawn(self, generator):
        """Run a generator as one more thread."""
        self.threads += 1
        self.process.call(lambda: self._go_on(generator, None))

    def run(self, function, *args):
        """Run blocking code within a thread: `yield from` gives `function(*args)`."""
        turns = in_turns(lambda wait: function(*args))
        self.world.blocked[turns] = None
        try:
            return (yield from turns)
        finally:
            del self.world.blocked[turns]

    def _go_on(self, generator, operation):
        self.client.now = self.process.now()
        try:
            while True:
                if operation is None:
                    wanted = next(generator)
                elif operation.error is not None:
                    wanted = generator.throw(operation.error)
                else:
                    wanted = generator.send(operation.result)
                if isinstance(wanted, (int, float)):
                    self.world.scheduler.after(wanted, self._wake, generator, None)
                    return
                operation = self._asked_of_present(wanted)
                if not operation.done:
                    self._waiting[id(operation)] = operation, generator
                    return
        except StopIteration:
            self.threads -= 1

    def _wake(self, generator, operation):
        self.process.call(lambda: self._go_on(generator, operation))

    def _asked_of_present(self, operation):
        """A thread that has not heard of a replacement yet is told by what it does next."""
        if operation.done or operation in self.client.operations.unfinished:
            return operation
        if hasattr(operation, 'ttid'):          # it may have been committed
            return self.client.find_out(operation)
        return failed(TransactionFailed('the client was replaced'))

    def replace(self):
        """As neo.client does when a thread was interrupted in the middle of the core: a fresh one
        takes its place; who waits learns what became of a finish, anything else has failed."""
        former, machine = self.client, self.process.machine
        self.client = machine.make_node(machine, Random(self.rnd.random()))
        self.client.succeed_to(former)
        self.process = self.process.replaced(self.client)
        self._attach()
        self._delivering = False
        waiting, self._waiting = self._waiting, {}
        for operation, generator in waiting.values():
            if not operation.done:
                operation = self._asked_of_present(operation)
            if operation.done:
                self._wake(generator, operation)
            else:
                self._waiting[id(operation)] = operation, generator

    def note_load(self, oid, before, found):
        self.history.loads.append((self.label, oid, before, found.tid, found.next_tid, found.data))

    def note_cached(self, oid, before):
        """Let the oracles check a cached revision at the last snapshot for which it is served."""
        heard = self.client.heard
        entry = self.client.cache.holds(oid, min(before, heard + 1), heard)
        if entry is not None:
            self.note_load(oid, entry.next_tid or heard + 1, entry)

    def waiting(self):
        """The operations that threads wait for."""
        return [operation for operation, _ in self._waiting.values()]

    def after_step(self):
        """In each turn of the process, after all events."""
        completed = self.client.completed
        while completed:
            operation = completed.pop(0)
            waiting = self._waiting.pop(id(operation), None)
            if waiting is not None:
                self.world.scheduler.after(self.rnd.random() * self.slow, self._wake,
                                           waiting[1], operation)
        if not self._welcomed and self.client.history is not None:
            # What it reads from now on it must be told of.
            self._welcomed = True
            self.history.hears(self.label, self.client.last_tid, None)
        if self.client.invalidations and not self._delivering:
            self._delivering = True
            self.world.scheduler.after(self.rnd.random() * self.slow,
                                       self.process.call, self._deliver)

    def _deliver(self):
        """ZODB is told of what has come; in reality outside the lock of the client."""
        self._delivering = False
        while self.client.invalidations:
            tid, oids, _ = self.client.invalidations.popleft()
            if self._is_made_good(tid):
                continue
            self.history.hears(self.label, tid, oids)
            self.client.now = self.process.now()
            self.client.delivered(tid)

    def _is_made_good(self, tid):
        """An own commit that was in doubt at the floor may be told after later ones, if ZODB's
        caches are reset afterwards."""
        last = self.client.last_tid
        return tid < last and any(told.oids is None and told.tid >= last
                                  for told in self.client.invalidations)


class Work:
    """One transaction, done as a ZODB connection does it: reads at one snapshot, then all at once.

    Every method that waits is a generator, used with `yield from`.
    """

    pause_after_vote = 0.0              # seconds in which other databases vote
    after_pause = None                  # called whenever a pause has ended

    def __init__(self, application, kind, resolve=None, patience=1.0):
        self.application = application
        self.client = application.client
        self.history = application.history
        self.attempt = self.history.attempt(application.label, kind)
        self.before = self.client.last_tid + 1
        self.resolve = resolve          # function(old, committed, new values) -> value
        self.patience = patience        # chance to go on at each step
        self.paused = 0.0               # seconds, by its own will
        self.procedure = None
        self.retry = None               # the Retry whose reservation its vote takes over
        self.ends_leases = False        # see Vote
        self.loss = None                # what to reserve after its ConflictError
        self.seconds_to_vote = inf      # since its snapshot
        self.created = set()            # new oids
        self._began = application.world.now
        self._uploaded = []             # chunks that storages have
        self.undone = set()             # oids that an undo has stored
        self._values = {}               # oid -> value read
        self._serials = {}
        application.loader.end_trail(application.access.current())

    def another(self):
        """One more of the same kind, by the same thread."""
        return type(self)(self.application, self.attempt.kind, self.resolve, self.patience)

    def pause(self, seconds):
        """Do something else meanwhile."""
        self.paused += seconds
        yield seconds
        if self.after_pause is not None:
            self.after_pause()

    def _step(self):
        if self.application.rnd.random() >= self.patience:
            raise GaveUp

    def read(self, oid):
        """The value of an object at the snapshot of this transaction."""
        if oid not in self._values:
            record = yield from load(self.application, oid, self.before)
            self._serials[oid] = record.tid
            self._values[oid] = unpack(record.data)
        return self._values[oid]

    def write(self, oid, value, filler=b''):
        base = self._serials.get(oid, 0)
        self.attempt.writes[oid] = base, pack(self.attempt.number, value, filler)

    def change(self, oid, value):
        """Write an object, which may not be there yet."""
        try:
            yield from self.read(oid)
        except NoObject:
            pass
        self.write(oid, value)

    def remove(self, oid):
        """Delete an object."""
        self.attempt.writes[oid] = self._serials[oid], None

    def collect(self, oid):
        """Delete one to which nothing refers."""
        self.remove(oid)
        self.attempt.collected.add(oid)

    def undo(self, tid):
        """Undo a transaction in this one, which has begun; gives the records."""
        return self.application.run(self.procedure.undo, tid)

    def knows(self, oid, serial):
        """`serial` is that of the object at the snapshot, learnt without reading it."""
        self._serials[oid] = serial

    def new(self, value, filler=b''):
        """Write a new object; gives its oid."""
        oid = yield self.client.new_oid()
        self.history.given(oid, self.application.label)
        self.created.add(oid)
        self.write(oid, value, filler)
        return oid

    def new_blob(self, count, filler):
        """Store so many chunks of a blob; gives the oids of all that it has."""
        chunks = self.attempt.chunks
        for i in range(count):
            number = yield self.client.new_oid()
            self.history.given(number, self.application.label)
            chunks[CHUNKS + number] = pack(self.attempt.number, i, filler)
        return list(chunks)

    def upload(self, count, filler, pause):
        """As `new_blob`, in a transaction that has begun: one chunk after each pause."""
        chunks = yield from self.new_blob(count, filler)
        for oid in chunks[-count:]:
            yield from self.pause(pause)
            yield from self.application.run(self._store_chunk, oid)
        return chunks

    def _store_chunk(self, oid):
        self.procedure.store_chunk(self.chunk(oid), partial(self.chunk, oid))
        self._uploaded.append(oid)

    def chunk(self, oid):
        return record_of(oid, 0, self.attempt.chunks[oid], self.attempt.wanted)

    def read_blob(self, oid):
        """Read all chunks of one that is written as their oids."""
        chunks = yield from self.read(oid)
        application = self.application
        reading = application.loader.chunks(application.access.current(), chunks, self.before - 1)
        try:
            parts = yield from application.run(list, map(unpack, reading))
        except BrokenData as error:
            self.missed('%s: %r' % (self.attempt, error))
            raise GaveUp from None
        if parts != list(range(len(chunks))):
            self.suspect('%s reads another part of blob %d' % (self.attempt.client, oid))

    def check(self, oid):
        """It must still be what was read when this transaction commits."""
        self.attempt.checks[oid] = self._serials[oid]

    def suspect(self, problem, before=None):
        """What can't be in this snapshot, or in another one."""
        self.history.suspects.append((before or self.before, problem))

    def missed(self, problem, before=None):
        """What should be in this snapshot, or in another one, if that was not packed."""
        self.history.missed.append((before or self.before, problem))

    @property
    def transaction(self):
        return self.procedure.transaction

    def begin(self):
        """Take a ttid before all else.  Whoever does so and then takes his time is older than most
        of those he meets."""
        self.procedure = WatchedCommit(self)
        yield from self.application.run(self.procedure.begin)
        self.attempt.ttid = self.transaction.ttid

    def abort(self):
        """Who has begun, and can't go on to `commit`, has to say so."""
        with suppress(ClientReplaced):
            self.procedure.abort()

    def commit(self, wanted=None):
        """Gives the tid, or raises whatever prevents it; then nothing of it may stay.
        `wanted`: the tid that it is to have, None for any."""
        attempt = self.attempt
        attempt.wanted = wanted
        try:
            yield from self.vote()
            attempt.tid = yield from self.finish()
        except BaseException as error:
            if isinstance(error, Exception) or attempt.state == outcome.OPEN:
                attempt.state = outcome_of(error)
            self.abort()
            raise
        if wanted not in (None, attempt.tid):
            self.history.problems.append('%s was to have the tid %d' % (attempt, wanted))
        yield from self.committed()
        return attempt.tid

    def finish(self):
        is_promised = self.procedure.watch_promise()
        if self.pause_after_vote:
            yield from self.pause(self.pause_after_vote)
        try:
            return (yield from self.application.run(
                self.procedure.finish, self.procedure.finish_attempt))
        except ConflictError:
            if is_promised():
                self.application.world.violation(
                    '%s had voted, and has lost its locks with the primary' % self.attempt)
            raise GaveUp from None

    def vote(self):
        """All up to the vote."""
        if self.procedure is None:
            yield from self.begin()
        yield from self.application.run(self._vote)

    def _vote(self):
        attempt = self.attempt
        self._step()
        for oid in attempt.chunks:
            if oid not in self._uploaded:
                self._store_chunk(oid)
        for oid, (base, data) in attempt.writes.items():
            record = record_of(oid, base, data, attempt.wanted)
            if oid in attempt.collected:
                record = record._replace(encoding=int(Encoding.COLLECTED))
            if oid not in self.undone:
                self.procedure.store(record)
        for oid, serial in attempt.checks.items():
            self.procedure.check(oid, serial)
        if attempt.number % 2:
            self.procedure.flush()      # as a larger transaction would
        self._step()
        self.seconds_to_vote = self.application.world.now - self._began
        self.procedure.ends_leases = self.ends_leases
        earlier = NO_LOSS
        if self.retry is not None:
            self.retry.pass_to(self.procedure)
            earlier = self.retry.loss
        try:
            self.procedure.vote()
        except ConflictError:
            self.loss = loss_of(self.procedure, self.seconds_to_vote, earlier,
                                lambda oid: self.resolve is not None,
                                lambda oid: self.resolve is None)
            raise GaveUp from None
        except POSKeyError:
            raise GaveUp from None
        self._step()

    def soon(self, count=1):
        """Tids of the near future, that nobody else wants.  Others commit meanwhile: what is not
        far enough ahead is refused."""
        # A tid that is ahead of every clock is refused: one that is wrong is not used for it.
        process = self.application.process
        now = max(self.client.heard, tid_at(process.now() - max(0.0, process.offset)))
        return sorted({now + self.application.rnd.randint(1, 1 << 26) for _ in range(count)}
                      - self.history.imported.keys())

    def removed(self, count):
        """Tids of what a truncation has removed, to come back; nobody else has tried that."""
        heard, history = self.client.heard, self.history
        last = max([cut.last for cut in self.client.table.cuts if cut.term], default=0)
        if heard >= last:
            return []
        gone = {attempt.tid for attempt in history.attempts if attempt.tid is not None}
        found = sorted(tid for tid in gone - history.returned if heard < tid <= last)[:count]
        history.returned.update(found)
        return found

    def committed(self):
        attempt = self.attempt
        attempt.state = outcome.COMMITTED
        attempt.told = self.application.world.now
        self.history.commits[attempt.client] += 1
        while self.application.client.last_tid < attempt.tid:
            yield .001              # as tpc_finish, which tells ZODB before it returns

    # -- as the Resolver of its procedure: these two block ----------------------------------
    def loadSerial(self, oid, serial):
        application = self.application
        wanted = u64(oid), u64(serial) + 1
        with suppress(NoObject, NoRevision):
            revision = application.access.repeat(application.loader.load, *wanted)
            application.note_load(*wanted, revision)
            if revision.tid == u64(serial):
                return revision.data
            if self.attempt.kind != 'undo':
                self.suspect('%s reads revision %d of object %d instead of %d' % (
                    self.attempt, revision.tid, u64(oid), u64(serial)), u64(serial) + 1)
        if self.attempt.kind != 'undo':         # which also meets deletions
            self.missed('%s finds no revision %d of object %d' % (
                self.attempt, u64(serial), u64(oid)), u64(serial) + 1)
        raise POSKeyError(oid)

    def tryToResolveConflict(self, oid, committed_serial, old_serial, new, committed=b''):
        if self.attempt.began is not None:      # its finish
            self.application.world.violation('%s resolves a conflict in its finish' % self.attempt)
        if self.resolve is None:
            raise ConflictError
        old = self.loadSerial(oid, old_serial)
        committed = committed or self.loadSerial(oid, committed_serial)
        data = pack(self.attempt.number, self.resolve(unpack(old), unpack(committed), unpack(new)))
        self.attempt.writes[u64(oid)] = u64(committed_serial), data
        return data


def outcome_of(error):
    """The state of a transaction whose *finish* has failed so."""
    return outcome.UNKNOWN if isinstance(error, OutcomeUnknown) else outcome.ABORTED


def load(application, oid, before):
    """Load and take notes of what was answered."""
    client = application.client
    if application.readers.share and client.changes.since <= before <= client.heard:
        if not client.cache.peek(oid, before) and application.rnd.random() < FORGETS:
            client.changes.forget(client.heard)
    try:
        found = yield from application.run(
            application.loader.load_before, application.access, oid, before)
    except (NoObject, NoRevision):
        application.history.loads.append((application.label, oid, before, None, None, None))
        raise
    application.note_load(oid, before, found)
    application.note_cached(oid, before)
    return found


def load_latest(application, oid):
    """Load the current revision as of the call, or a later one."""
    client = application.client
    asked = application.label, oid, client.heard
    primary = client.primary
    found = application.loader.cached(application.access.current(), oid, MAX_TID)   # as Storage
    try:
        if found is None:
            found = yield from application.run(
                application.loader.load_before, application.access, oid, MAX_TID)
    except NoObject:
        application.history.latest.append((*asked, None, None))
        return
    application.history.latest.append((*asked, found.tid, found.data))
    if found.tid > client.last_tid and primary is application.client.primary is not None:
        application.history.problems.append('%s has read a tid before ZODB' % application.label)


def history_of(application, oid, before, limit):
    """`[(tid, size)]`, newest first."""
    revisions = yield application.client.object_history(oid, before, limit)
    application.history.revisions.append(
        (application.label, oid, before, limit, [revision.tid for revision in revisions]))
    return revisions


def iterate(application, start, stop):
    """All transactions and records with start <= tid < stop, chunk by chunk.  Nothing is noted of
    one that takes too many: where chunks are small and the network is slow, its thread would do
    nothing else."""
    client = application.client
    left = PARTS
    yield client.when_ready()
    transactions, records = {}, {}
    for call, place in (client.list_transactions, (start,)), (client.list_records, (start, None)):
        waiting = client.groups()
        while waiting:
            rows, at = waiting.pop(), place
            while at is not None:
                left -= 1
                if not left:
                    return
                found = yield call(rows, *at, stop)
                if isinstance(found, Regroup):      # these rows can't be read together any more
                    waiting += found.groups
                    break
                found, at = found
                if call == client.list_transactions:
                    transactions.update((row.tid, (row.ttid, row.oids)) for row in found)
                    at = at and (at,)
                else:
                    records.update(((row.tid, row.oid), row.data) for row in found)
    application.history.chunks.append((application.label, start, stop, transactions, records))


# -- the data of objects ----------------------------------------------------------------------
def pack(attempt, value, filler=b''):
    """Every revision is another one: it names the attempt that wrote it.  It seems to refer to some
    other objects, which come along when it is loaded."""
    return packb((attempt, value, filler, referring(
        [(attempt * step) % REFERRED for step in (1, 7)])))


def referring(oids):
    """What looks as references do in the records of ZODB."""
    return b''.join([b'C\x08' + p64(oid) for oid in oids])


def unpack(data):
    """The value, as lists and integers."""
    return unpackb(data)[1]


def attempt_of(data):
    fields = unpackb(data)
    if len(fields) > 4:                 # the record of an imported blob ends with the data
        return attempt_of(fields[-1])
    return fields[0]


def record_of(oid, base, data, tid=None):
    return Record(oid, base, tid, Encoding.PLAIN, record_checksum(data) if data else NO_DATA, data,
                  None)
