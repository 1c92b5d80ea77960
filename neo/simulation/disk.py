"""A disk: what of an engine outlives the process that used it."""
import os
import shutil
from contextlib import contextmanager, suppress
from copy import deepcopy
from functools import wraps

from ..cluster.placement import UNPARTITIONED
from ..storage.engine.interface import COPIED, METHODS, BrokenData, EngineError, Space
from ..storage.engine.sqlite.large_files import SUFFIX
from ..storage.engine.sqlite.sqlite import SqliteEngine
from .engine.memory import MemoryEngine


WRONG = b'\xff' * 16            # checksum


class DiskFailure(EngineError):
    """A call of the engine failed because the simulation wanted it to."""


class Failing:
    """Mixed into an engine that has a Disk and says at each call `_call()`: it may fail."""

    disk = None
    full = False                    # somebody else takes all space that was not promised
    calls = 0
    _fail_at = None                 # number of the call that fails
    _planted = None                 # why it must not be used any more

    def fail_at(self, number):
        """The call with this number, counted from the next one as 1; None: none does."""
        self._fail_at = number and self.calls + number

    def _call(self):
        self.calls += 1
        if self.calls == self.disk.fills_at:
            self.full = True
        if self.calls == self._fail_at:
            self._planted = 'planted failure'
        if self._planted:
            raise DiskFailure(self._planted)

    def prune(self, tids):
        """Keep the metadata for the oracles."""
        with self.disk.unobserved():
            for tid in tids:
                with suppress(BrokenData):
                    for it in self.transactions(tid, tid + 1, UNPARTITIONED, (0,), 1, 1)[0]:
                        self.disk.pruned.add((it.tid, it.ttid, it.oids))
        super().prune(tids)

    def commit(self):
        if self.calls + 1 == self._fail_at and self.disk.rnd.random() < .5:
            # Nobody can tell whether a commit that failed has reached the disk.
            self._fail_at = None
            super().commit()
            raise DiskFailure('planted failure after a commit')
        on_commit = self.disk.on_commit or bool
        on_commit(False)
        try:
            super().commit()
        except EngineError as error:
            assert not self.full or isinstance(error, DiskFailure), (
                '%s, though all was promised' % error)
            raise
        on_commit(True)
        self.disk.committed()


class FailingMemory(Failing, MemoryEngine):

    def reopened(self):
        other = super().reopened()
        other._planted = other._fail_at = None
        return other


class Apart:
    """Mixed into an engine of which nothing may depend on the real disk."""

    def free_space(self):
        return 0 if self.full else None

    def space(self):
        return Space('disk', 0, 0, 0) if self.full else None

    def used(self):
        return None

    def promise(self, ttid, size, count, frees=False, records=()):
        return frees or not self.full

    def affordable(self, amount):
        return amount


def counted(engine):
    """Decorator of a class of engines: each call is one that may fail."""
    for name in METHODS - {'close'}:
        setattr(engine, name, _counted(getattr(engine, name)))
    return engine


def _counted(method):
    @wraps(method)
    def counted(self, *args):
        self._call()
        return method(self, *args)
    return counted


@counted
class CountedSqlite(Apart, SqliteEngine):
    pass


class FailingSqlite(Failing, CountedSqlite):

    def __init__(self, disk):
        self.disk = disk
        # A process that dies leaves what it had committed, synchronous or not.
        super().__init__('file:%s?synchronous=OFF' % disk.path, reserve=0, shared=True)


class Disk:
    """`opened` gives each process its engine; what its predecessor had not committed is lost."""

    def __init__(self, rnd):
        self.rnd = rnd
        self.wants_copy = False     # of what the next commit leaves
        self.copy = None            # of what was there
        self.copy_knows = None      # what `knows()` was then
        self.fills_at = None        # the call of the engine at which it becomes full
        self.on_commit = None       # function(is_done), called just before and after each commit
        self.pruned = set()         # (tid, ttid, oids) of all metadata that was ever pruned
        self.engine = None
        self._begin()

    @property
    def full(self):
        """Does somebody else take all space that was not promised?"""
        return self.engine.full

    @full.setter
    def full(self, full):
        self.fills_at = None
        self.engine.full = full

    def fill_at(self, number):
        """At the call with this number, counted from the next one as 1."""
        self.fills_at = self.engine.calls + number

    @contextmanager
    def unobserved(self):
        """The engine, asked by who does not belong to this world: nothing fails by that."""
        engine = self.engine
        before = engine.calls, engine._fail_at, engine._planted, self.fills_at
        engine._fail_at = engine._planted = self.fills_at = None
        yield engine
        engine.calls, engine._fail_at, engine._planted, self.fills_at = before

    def committed(self):
        if self.wants_copy:
            self.wants_copy = False
            self._make_copy()
            self.copy_knows = self.knows()

    def knows(self):
        """What there is of the cluster: its history and tables."""
        with self.unobserved() as engine:
            return [engine.get(name) for name in ('history', 'table', 'in_force')]

    def id(self):
        """Of its storage."""
        with self.unobserved() as engine:
            return engine.get('id')

    def lose_record(self, tid, oid):
        """Without a trace.  Gives it, for `put_record`."""
        with self.unobserved() as engine:
            (record,), _ = engine.records(tid, oid - 1, tid + 1, UNPARTITIONED, (0,), 1, 1)
        self._replace_record(tid, oid, [])
        return record

    def put_record(self, record):
        self._replace_record(record.tid, record.oid, [record])

    def _replace_record(self, tid, oid, records):
        with self.unobserved() as engine:
            assert engine.promise(COPIED, sum(len(it.data) for it in records), len(records))
            engine.replace_records((tid, oid - 1), (tid, oid), UNPARTITIONED, (0,), records)
            engine.commit()

    # -- in memory --------------------------------------------------------------------------
    def _begin(self):
        self.engine = FailingMemory(reserve=0)
        self.engine.disk = self

    def opened(self):
        self.engine = self.engine.reopened()
        return self.engine

    def unfinished(self):
        """What is there of transactions that have not ended."""
        return self.engine.locked() + sorted(self.engine._pended)

    def is_there(self, tid, oid):
        return (oid, tid) in self.engine._data

    def can_break(self, tid, oid):
        """Is it there, and whole?  What only points to the data of another one has nothing of its
        own that could be wrong."""
        if not self.is_there(tid, oid) or self.is_broken(tid, oid):
            return False
        _, _, data, data_tid = self.engine._data[oid, tid]
        return data is not None or data_tid is None

    def break_record(self, tid, oid):
        """Its data do not match their checksum any more."""
        encoding, _, *revision = self.engine._data[oid, tid]
        self.engine._data[oid, tid] = encoding, WRONG, *revision

    def is_broken(self, tid, oid):
        return self.is_there(tid, oid) and self.engine._data[oid, tid][1] == WRONG

    def _make_copy(self):
        engine = self.engine
        engine.disk = None
        self.copy = deepcopy(engine)
        engine.disk = self.copy.disk = self

    def put_back(self):
        """Take the copy for what was there, while nobody uses it.  What others take of the disk is
        as it was."""
        full = self.full
        self._take_copy()
        self.engine.full = full

    def _take_copy(self):
        self.engine = self.copy

    def close(self):
        pass


class RealDisk(Disk):
    """At a `path` that is there as long as the simulation; `kind` is the class of engines."""

    kind = None

    def __init__(self, rnd, path):
        self.path = path
        super().__init__(rnd)

    def _begin(self):
        self.engine = self.kind(self)

    def opened(self):
        full = self.engine.full
        self.engine.close()
        self._begin()
        self.engine.full = full
        return self.engine

    def unfinished(self):
        engine = self.engine
        pended = engine._execute(engine._sql.first_pended).fetchone()[0]
        return engine.locked() + ([] if pended is None else [pended])

    def close(self):
        self.engine.close()


class SqliteDisk(RealDisk):
    """A file."""

    kind = FailingSqlite

    def _make_copy(self):
        self.copy = self.path + '-copy'
        if os.path.exists(self.copy):
            os.remove(self.copy)
        self.engine._undo()         # the empty transaction that follows each commit
        self.engine._execute('VACUUM INTO ?', (self.copy,))
        _copy_large(self.path, self.copy)

    def _take_copy(self):
        self.engine.close()
        os.replace(self.copy, self.path)
        _copy_large(self.copy, self.path)
        self._begin()


def _copy_large(database, other):
    shutil.rmtree(other + SUFFIX, ignore_errors=True)
    if os.path.exists(database + SUFFIX):
        shutil.copytree(database + SUFFIX, other + SUFFIX)
