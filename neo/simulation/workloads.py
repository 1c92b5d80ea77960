"""What clients do.  Each workload makes its objects, changes them in transactions, and knows what
must hold in every state they ever had.

`setup` and `transact` are generators run by `Application`.
"""
from contextlib import suppress

from ZODB.POSException import POSKeyError, UndoError

from ..client.exception import NEOStorageError, NoObject, NoRevision
from .application import GaveUp, history_of, iterate, load, load_latest, referring, unpack
from .copying import Copy


class Workload:
    """`rnd` is of the workload, common to its threads."""

    kind: str | None = None
    resolve = None                  # for conflicts, see `Work`

    def __init__(self, rnd):
        self.rnd = rnd
        self.oids = []

    def setup(self, work):
        """Write the first values; called again, with another transaction, if that fails."""
        self.oids = []
        for value in self.initial():
            oid = yield from work.new(value)
            self.oids.append(oid)

    def check(self, values, before, attempts):
        """Yield complaints about the state after one transaction: `values` of all objects by oid,
        what the changed ones were `before`, and the number of the attempt that wrote each."""
        return ()


class Bank(Workload):
    """Transfers between accounts.  The total never changes, and is right in every snapshot."""

    kind = 'bank'

    def initial(self):
        return [100] * self.rnd.randint(2, 10)

    def transact(self, work, rnd):
        if rnd.random() < .3:
            total = 0
            for oid in self.oids:
                total += yield from work.read(oid)
            if total != 100 * len(self.oids):
                work.suspect('%s reads %d in all accounts before %d, not %d' % (
                    work.attempt.client, total, work.before, 100 * len(self.oids)))
        source, target = rnd.sample(self.oids, 2)
        old = yield from work.read(source)
        new = yield from work.read(target)
        amount = rnd.randint(1, 20)
        work.write(source, old - amount)
        work.write(target, new + amount)
        yield from work.commit()

    def check(self, values, before, attempts):
        total = sum(values[oid] for oid in self.oids)
        if total != 100 * len(self.oids):
            yield 'all accounts hold %d, not %d' % (total, 100 * len(self.oids))


class Counters(Workload):
    """Increments; conflicts are resolved by adding both."""

    kind = 'counter'

    def __init__(self, rnd):
        super().__init__(rnd)
        self.increments = {}        # (attempt number, oid) -> increment

    @staticmethod
    def resolve(old, committed, new):
        return committed + new - old

    def initial(self):
        return [0] * self.rnd.randint(1, 3)

    def transact(self, work, rnd):
        for oid in rnd.sample(self.oids, rnd.randint(1, len(self.oids))):
            value = yield from work.read(oid)
            increment = rnd.randint(1, 9)
            self.increments[work.attempt.number, oid] = increment
            work.write(oid, value + increment)
        yield from work.commit()

    def check(self, values, before, attempts):
        for oid in self.oids:
            if oid in before and oid in attempts:
                expected = before[oid] + self.increments[attempts[oid], oid]
                if values[oid] != expected:
                    yield 'counter %d went from %d to %d, not %d' % (
                        oid, before[oid], values[oid], expected)


class Chains(Workload):
    """Lists that only grow: each revision is the former one with one number more."""

    kind = 'chain'
    LENGTH = 20                     # only the last ones are kept, behind a count

    def initial(self):
        return [[0]] * self.rnd.randint(1, 4)

    def transact(self, work, rnd):
        for oid in rnd.sample(self.oids, rnd.randint(1, min(2, len(self.oids)))):
            value = yield from work.read(oid)
            work.write(oid, self._longer(value, work.attempt.number))
        yield from work.commit()

    def _longer(self, value, number):
        return [value[0] + 1, *value[1:][-self.LENGTH:], number]

    def check(self, values, before, attempts):
        for oid in self.oids:
            if oid in before and values[oid] != self._longer(before[oid], attempts[oid]):
                yield 'chain %d went from %s to %s' % (oid, before[oid], values[oid])


class Pairs(Workload):
    """One of each two must stay set.  Who unsets one writes only that, and checks the other."""

    kind = 'pair'

    def initial(self):
        return [1, 1] * self.rnd.randint(1, 3)

    def transact(self, work, rnd):
        first = 2 * rnd.randrange(len(self.oids) // 2)
        mine, other = rnd.sample(self.oids[first:first + 2], 2)
        value = yield from work.read(mine)
        others = yield from work.read(other)
        if not (value or others):
            work.suspect('%s reads a pair of which none is set' % work.attempt.client)
        if value and others:
            work.check(other)
            work.write(mine, 0)
        else:
            work.write(mine, 1)
        yield from work.commit()

    def check(self, values, before, attempts):
        for first in range(0, len(self.oids), 2):
            pair = self.oids[first:first + 2]
            if not any(values[oid] for oid in pair):
                yield 'none of the pair %s is set' % pair


class Creations(Workload):
    """New objects, sometimes many or large, so that they go out in several batches."""

    kind = 'creation'

    def initial(self):
        return [[]]

    def transact(self, work, rnd):
        directory = self.oids[0]
        yield from work.read(directory)
        created = []
        count, size = rnd.choice([(1, 0), (3, 100), (10, 1000), (10, 1000), (4, 100_000)])
        for i in range(rnd.randint(1, count)):
            oid = yield from work.new(i, bytes([rnd.randrange(256)]) * size)
            created.append(oid)
        if rnd.random() < .7:
            work.write(directory, created)
        yield from work.commit()

    def check(self, values, before, attempts):
        for oid in values[self.oids[0]]:
            if oid not in values:
                yield 'object %d is named and not there' % oid


class Imports(Workload):
    """Batches of transactions with tids of their own: of new objects, of common ones, and of some
    whose oids the cluster has never given.  Several are under way at once."""

    kind = 'import'
    FOREIGN = 1 << 32               # there the oids of others begin
    APART = 1 << 20                 # more than anybody takes ahead

    def initial(self):
        self.foreign = self.FOREIGN
        self.failed = False             # the last one
        self.restorers = {}             # client -> the rnd of its only thread that restores
        return [0] * 3

    def transact(self, work, rnd):
        if self.failed:
            # Tids of before a truncation are not used again, and may be far ahead of the clock: how
            # far is heard with the next transaction that wants none.
            self.failed = False
            yield from work.change(self.oids[0], work.attempt.number)
            yield from work.commit()
            return
        may_restore = self.restorers.setdefault(work.attempt.client, rnd) is rnd
        one_by_one = may_restore and rnd.random() < .5
        works = [work] + [work.another() for _ in range(rnd.choice([0, 0, 1, 3, 7]))]
        for one in works:
            if not one_by_one and rnd.random() < .3:
                self._write_blob(one, rnd)
            yield from self._prepare(one, work, rnd)
        count = len(works) * (1 if one_by_one else rnd.randint(1, 4))
        try:
            yield from Copy(works, work.removed(count) or work.soon(count)).commit(one_by_one)
        except NEOStorageError:
            self.failed = True
            raise

    def _write_blob(self, work, rnd):
        chunks = [rnd.randbytes(rnd.choice([8, 1000])) for _ in range(rnd.choice([1, 10]))]
        work.attempt.blobs[self._write_foreign(work)] = chunks

    def _prepare(self, work, first, rnd):
        for oid in rnd.sample(self.oids, rnd.randint(0, 3)):
            work.write(oid, 0)
            if oid in first.attempt.writes and rnd.random() < .5:       # as an undo
                work.attempt.writes[oid] = first.attempt.writes[oid]
        for i in range(rnd.choice([1, 5, 30])):
            yield from work.new(i, bytes(rnd.choice([0, 1000])))
        if rnd.random() < .3:
            self.oids.append(self._write_foreign(work))

    def _write_foreign(self, work):
        self.foreign += self.APART
        work.history.given(self.foreign, work.attempt.client)
        work.write(self.foreign, 0)
        return self.foreign


class Blobs(Workload):
    """Objects that name the chunks of a blob, written anew as a whole."""

    kind = 'blob'

    def initial(self):
        return [[]] * 3

    def transact(self, work, rnd):
        oid = rnd.choice(self.oids)
        yield from work.read_blob(oid)
        if rnd.random() < .7:
            chunks = yield from work.new_blob(rnd.choice([0, 1, 3, 10]),
                                              bytes(rnd.choice([1, 100, 1000])))
            work.write(oid, chunks)
            yield from work.commit()


class Uploads(Blobs):
    """Blobs that come slowly: tables change meanwhile, more than once."""

    kind = 'upload'

    def transact(self, work, rnd):
        oid = rnd.choice(self.oids)
        yield from work.read_blob(oid)
        yield from work.begin()
        count, pause = rnd.choice([(3, 1), (5, .3), (20, .1)])
        try:
            chunks = yield from work.upload(count, bytes(rnd.choice([1, 1000])), pause)
        except NEOStorageError:
            work.abort()
            raise
        work.write(oid, chunks)
        yield from work.commit()


class Chosen(Workload):
    """Transactions that want a certain tid; the objects are few, so that they meet."""

    kind = 'chosen tid'

    def initial(self):
        return [[0]] * 2

    def transact(self, work, rnd):
        for oid in rnd.sample(self.oids, rnd.randint(1, 2)):
            value = yield from work.read(oid)
            work.write(oid, [value[0] + 1, work.attempt.number])
        wanted = work.soon() if rnd.random() < .7 else ()
        yield from work.commit(*wanted)

    def check(self, values, before, attempts):
        for oid in self.oids:
            if oid in before and values[oid] != [before[oid][0] + 1, attempts[oid]]:
                yield 'object %d went from %s to %s' % (oid, before[oid], values[oid])


class Watched(Workload):
    """One object that many check while they write their own, and that few write, who have begun
    long before."""

    kind = 'watched'

    def initial(self):
        return [0] * 5

    def transact(self, work, rnd):
        if rnd.random() < .3:
            yield from work.begin()
            try:
                yield from work.pause(rnd.choice([.01, .1, .5]))
                yield from work.change(self.oids[0], work.attempt.number)
            except NEOStorageError:
                work.abort()
                raise
        else:
            yield from work.read(self.oids[0])
            work.check(self.oids[0])
            yield from work.change(rnd.choice(self.oids[1:]), work.attempt.number)
        yield from work.commit()


class Deletions(Workload):
    """Objects that come and go."""

    kind = 'deletion'

    def initial(self):
        return [0] * 3

    def transact(self, work, rnd):
        application, before = work.application, work.before
        for oid in rnd.sample(self.oids, rnd.randint(1, 2)):
            try:
                revision, *_ = yield from history_of(
                    application, oid, before, rnd.choice([1, 3, 100]))
            except NoObject:
                work.write(oid, work.attempt.number)    # it was deleted, and then packed
                continue
            work.knows(oid, revision.tid)
            if revision.size:
                yield from work.read(oid)
                work.remove(oid)
            else:
                try:
                    yield from load(application, oid, before)
                    work.suspect('object %d was read, and is deleted' % oid)
                except (NoObject, NoRevision):
                    pass
                work.write(oid, work.attempt.number)
        yield from work.commit()


class Undos(Workload):
    """Objects that always change together, and undos of such changes: of their creation, and of
    undos, too.  They are the same in every snapshot."""

    kind = 'undo'

    def initial(self):
        return [0] * self.rnd.randint(2, 5)

    def transact(self, work, rnd):
        try:
            revisions = yield from history_of(work.application, self.oids[0], work.before, 3)
        except NoObject:
            revisions = []              # their creation was undone, and that was packed
        if not revisions or rnd.random() < .5:
            for oid in self.oids:
                work.knows(oid, revisions[0].tid if revisions else 0)
                work.write(oid, work.attempt.number)
            yield from work.commit()
            return
        doubts = []
        work.resolve = Counters.resolve
        yield from work.begin()
        try:
            for i in sorted(set(rnd.choices(range(len(revisions)), k=2))):
                yield from self._undo(work, revisions[i].tid, revisions[i + 1:i + 2], doubts)
        except (GaveUp, NEOStorageError):
            work.abort()
            raise
        yield from work.commit()
        for problem in doubts:
            work.suspect('%s, and it was committed' % problem)

    def _undo(self, work, tid, former, doubts):
        def suspect(problem):
            """Packs wait for an undo, unless it has failed, as it does with its primary.  It may
            then read packed history, and the client must not commit it."""
            if first.error is None:
                work.suspect(problem)
            else:
                work.missed(problem, tid)
                doubts.append(problem)
        application = work.application
        first = work.transaction
        stored = dict(work.attempt.writes)      # by an earlier undo
        try:
            records = yield from work.undo(tid)
        except (UndoError, POSKeyError) as error:
            if isinstance(error.__cause__ or error, (NoRevision, POSKeyError)):
                suspect('the undo of %d finds no revision: %s' % (tid, error))
            raise GaveUp from None
        for record in records:
            present = yield from self._data(application, record.oid, record.base)
            _, present = stored.get(record.oid, (None, present))
            undone = yield from self._data(application, record.oid, tid)
            before = yield from self._data(application, record.oid, tid - 1)
            if record.data is None:
                is_right = present == undone and work.attempt.writes[record.oid][1] == before
                if former and record.data_tid != (former[0].tid if former[0].size else None):
                    is_right = False
            else:
                merged = [undone, present, before]
                is_right = all(merged) and unpack(record.data) == work.resolve(*map(unpack, merged))
            if not is_right or tid <= first.table.packed:
                suspect('the undo of %d would store %s' % (tid, record))

    def _data(self, application, oid, tid):
        """Those of this revision; None: there are none."""
        if tid is not None:
            try:
                found = yield from load(application, oid, tid + 1)
                return found.data
            except (NoObject, NoRevision):
                pass                    # it was deleted there

    def check(self, values, before, attempts):
        states = {values.get(oid) for oid in self.oids}
        if len(states) > 1:
            yield 'objects %s were changed or undone together, and are %s' % (self.oids, states)


class Readings(Workload):
    """Reads of all kinds, also of what is current, whatever ZODB has been told."""

    kind = 'reading'

    def initial(self):
        return [0] * 3

    def transact(self, work, rnd):
        application, last_tid = work.application, work.client.last_tid
        kind = rnd.random()
        if kind < .3:
            # Where chunks are tiny, all of the past would take too long.
            recent = [a.tid for a in work.history.attempts[-50:] if a.tid is not None]
            yield from iterate(application, min([*recent, last_tid]), last_tid + 1)
        elif kind < .6:
            for oid in rnd.sample(self.oids, 2):
                yield from load_latest(application, oid)
        elif kind < .8:
            yield from history_of(application, rnd.choice(self.oids), last_tid + 1, 100)
        for oid in rnd.sample(self.oids, rnd.randint(0, 2)):
            yield from work.change(oid, work.attempt.number)
        if work.attempt.writes:
            application.spawn(self._poll(application, min(work.attempt.writes)))
            yield from work.commit()

    def _poll(self, application, oid):
        """Another thread loads the object while it is committed, and before ZODB knows that."""
        with suppress(NEOStorageError):
            for _ in range(4):
                yield application.slow
                yield from load_latest(application, oid)


class Garbage(Workload):
    """Objects to which nothing refers after a while, and which are collected then."""

    kind = 'garbage'

    def initial(self):
        self.left = []
        return [0]

    def transact(self, work, rnd):
        if self.left and rnd.random() < .5:
            left, self.left = self.left, []
            for oid in left:
                try:
                    yield from work.read(oid)
                    work.collect(oid)
                except (NoObject, NoRevision):
                    pass                # another client has made it, and this one lags behind
            yield from work.commit()
        else:
            oids = []
            for value in range(rnd.randint(1, 5)):
                oid = yield from work.new(value)
                oids.append(oid)
            yield from work.commit()
            self.left = oids


class Pages(Workload):
    """Objects that refer to each other and always change together.  Who reads them has often
    forgotten them: they come along with others, or were asked for ahead."""

    kind = 'page'

    def initial(self):
        return [0] * self.rnd.randint(3, 8)

    def transact(self, work, rnd):
        client = work.application.client
        chance = rnd.random()
        if chance < .25:                # a long transaction, which outlives the list of changes
            yield from work.pause(chance)
            client.changes.forget(client.heard)
        if chance < .5:
            client.cache.clear()
        if rnd.random() < .5:
            client.prefetch(rnd.sample(self.oids, rnd.randint(1, len(self.oids))), work.before)
        if rnd.random() < .5:
            yield from load_latest(work.application, rnd.choice(self.oids))
        values = set()
        for oid in rnd.sample(self.oids, len(self.oids)):
            values.add((yield from work.read(oid)))
        if len(values) > 1:
            work.suspect('%s reads pages that do not belong together: %s' % (
                work.attempt.client, values))
        if rnd.random() < .5:
            for oid in self.oids:
                work.write(oid, work.attempt.number, referring(self.oids))
            yield from work.commit()

    def check(self, values, before, attempts):
        states = {values[oid] for oid in self.oids}
        if len(states) > 1:
            yield 'pages %s were changed together, and are %s' % (self.oids, states)


class Keepsakes(Workload):
    """Objects that are written once, and that nobody reads."""

    kind = 'keepsake'

    def initial(self):
        return [0]

    def transact(self, work, rnd):
        for value in range(rnd.randint(1, 10)):
            yield from work.new(value)
        yield from work.commit()


class LongUploads(Workload):
    """Blobs that come as long as `goes_on()`: many tables come in force meanwhile."""

    kind = 'long upload'

    def __init__(self, rnd, goes_on):
        super().__init__(rnd)
        self.goes_on = goes_on

    def initial(self):
        return [[]]

    def transact(self, work, rnd):
        yield from work.begin()
        chunks = []
        try:
            while self.goes_on() or not chunks:
                chunks = yield from work.upload(1, bytes(100), rnd.choice([.1, 1]))
        except NEOStorageError:
            work.abort()
            raise
        yield from work.new(chunks)
        yield from work.commit()


# The last ones are in some runs beside these.
WORKLOADS = (Bank, Counters, Chains, Pairs, Creations, Imports, Blobs, Uploads, Chosen, Watched,
             Deletions, Undos, Garbage, Readings)
