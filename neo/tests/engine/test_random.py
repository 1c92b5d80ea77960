"""Random histories: SQLite and the engine in plain Python answer alike."""
import random

import pytest

from neo.cluster.placement import Placement
from neo.protocol.types import MAX_ID, Encoding, Pack, StoredMetadata, StoredRecord
from neo.storage.engine.interface import BrokenData

from .conftest import MAKERS
from .samples import (all_records, all_transactions, clean, everything, metadata, pack_all,
                      record)


COLLECTED = int(Encoding.COLLECTED)


class Tolerant:
    """An engine whose reads skip the undos that point to nothing, and list them in `corrupt`."""

    def __init__(self, engine):
        self._engine, self.corrupt = engine, set()

    def __getattr__(self, name):
        def call(*args):
            try:
                return getattr(self._engine, name)(*args)
            except BrokenData as error:
                tid, oid = error.position
                self.corrupt.add((name, tid, oid))
                return dict(records=([], (tid, oid)), objects=([], oid + 1)).get(name)
        return call


class Player:
    """Does the same at random to several databases, keeping to the rules of the interface."""

    def __init__(self, seed, databases):
        self.rnd = random.Random(seed)
        self.databases = databases
        self.state = {}, 0      # {ttid: 'pended' or 'locked'}, last id
        self.committed = {}, 0

    def call(self, name, *args):
        for database in self.databases:
            getattr(database.engine, name)(*args)

    def next_id(self):
        stages, last = self.state
        self.state = stages, last + self.rnd.randrange(1, 5)
        return self.state[1]

    def records(self, imposed=None):
        rnd = self.rnd
        for _ in range(rnd.randrange(5)):
            kind = rnd.randrange(6)
            data = None if kind < 2 else rnd.randbytes(rnd.choice((0, 1, 30, 3000, 9000)))
            data_tid = rnd.randrange(1, self.state[1] + 3) if kind in (1, 2) else None
            encoding = COLLECTED if kind == 0 and rnd.random() < .5 else rnd.randrange(3)
            yield record(rnd.randrange(12), data, imposed, None, data_tid, encoding)

    def some(self, *stages):
        found = sorted(ttid for ttid, stage in self.state[0].items() if stage in stages)
        return self.rnd.choice(found) if found else None

    def put(self):
        self.call('put', 'v%d' % self.rnd.randrange(3), self.rnd.choice((1, True, 'a', b'a', ())))

    def pend(self):
        ttid = self.some('pended')
        if ttid is None or self.rnd.random() < .5:
            ttid = self.next_id()
        records = list(self.records())
        if records:
            self.call('pend', ttid, records)
            self.state[0].setdefault(ttid, 'pended')

    def prepare(self):
        """Its lock follows, or nothing does."""
        ttid = self.some('pended')
        if ttid:
            first = self.next_id()
            tid = first + self.rnd.randrange(3)
            self.state = self.state[0], tid
            self.call('prepare_lock', ttid, first, tid, self.rnd.randrange(1, 9))
            if self.rnd.random() < .7:
                self.lock_as(ttid, first, tid)
            else:
                self.call('forget', ttid)
                del self.state[0][ttid]

    def lock(self):
        ttid = self.some('pended')
        if ttid is None or self.rnd.random() < .7:
            ttid = self.next_id()
        first = self.next_id()
        self.lock_as(ttid, first, first)

    def lock_as(self, ttid, first, tid):
        rnd = self.rnd
        records = list(self.records(rnd.randrange(first, tid) if first < tid else None))
        transactions = [metadata(*range(rnd.randrange(4)))] * rnd.randrange(2)
        if first < tid and rnd.random() < .5:
            transactions.append(metadata(tid=first))
        self.call('lock', ttid, first, tid, rnd.sample(range(5), rnd.randrange(4)), transactions,
                  records)
        self.state[0][ttid] = 'locked'

    def unlock(self):
        ttid = self.some('locked')
        if ttid:
            self.call(self.rnd.choice(['unlock', 'unlock', 'unlock', 'drop']), ttid)
            del self.state[0][ttid]

    def forget(self):
        ttid = self.some('pended', 'locked') or 1
        self.call('forget', ttid)
        if self.state[0].get(ttid) == 'pended':
            del self.state[0][ttid]

    def clean(self):
        self.call('clean', self.rnd.choice((1, 5, 1000)))

    def replace(self):
        """What is there, below all that is locked, becomes anything."""
        rnd, last = self.rnd, self.state[1]
        stop = min([it.first for it in self.databases[0].engine.locked()], default=last + 1)
        start = rnd.randrange(max(1, stop - 30), stop + 1)
        partitions = rnd.randrange(1, 5)
        rows = tuple(rnd.sample(range(partitions), rnd.randrange(1, partitions + 1)))
        placement = Placement(partitions, rnd.randint(1, 3))
        tids = sorted(rnd.sample(range(start, stop), min(stop - start, 4)))
        self.call('replace_transactions', start, stop, placement, rows, [
            StoredMetadata(tid, rnd.randrange(1, last + 1), *metadata(tid)[1:])
            for tid in tids if tid % partitions in rows])
        found = {(tid, it.oid): StoredRecord(it.oid, tid, *it[3:])
                 for tid in tids for it in self.records() if placement.of_oid(it.oid) in rows}
        kept, _ = all_records(Tolerant(self.databases[0].engine), start, stop, placement, rows)
        found.update(((it.tid, it.oid), it) for it in kept if rnd.random() < .5)
        self.call('replace_records', (start - 1, MAX_ID), (stop - 1, MAX_ID), placement, rows,
                  [found[key] for key in sorted(found)])

    def raise_told(self):
        self.call('raise_told', [(row, self.rnd.randrange(self.state[1] + 2)) for row in (1, 3)])

    def truncate(self):
        """Where nothing is locked or being prepared."""
        if 'locked' not in self.state[0].values():
            last = self.next_id()
            self.call('truncate', max(1, last - self.rnd.randrange(40)), last)

    def pack(self):
        """What is below all that is locked."""
        last = min([it.first for it in self.databases[0].engine.locked()],
                   default=self.state[1] + 1) - 1
        pack = Pack(self.rnd.randrange(last + 1), last, self.rnd.randrange(last + 1))
        partitions = self.rnd.randrange(1, 4)
        rows = tuple(self.rnd.sample(range(partitions), self.rnd.randrange(1, partitions + 1)))
        placement = Placement(partitions, self.rnd.randint(1, 3))
        removed = {pack_all(database.engine, pack, placement, rows, self.rnd.choice((1, 5, 1000)))
                   for database in self.databases}
        assert len(removed) == 1

    def bulk_load(self):
        """Begin one, or advance its end."""
        if self.rnd.random() < .3:
            self.call('defer_index', 1000, self.rnd.choice((1, 4, 16)))
            self.commit()
        elif self.state[1] // 40 % 2:
            self.call('build_index', self.rnd.choice((1, 5, 30)))

    def commit(self):
        self.call('commit')
        self.committed = dict(self.state[0]), self.state[1]

    def reopen(self):
        for database in self.databases:
            database.reopen()
        stages = {ttid: 'locked' for ttid, stage in self.committed[0].items() if stage == 'locked'}
        self.state = stages, self.committed[1]

    def step(self):
        getattr(self, self.rnd.choices(
            ['put', 'pend', 'prepare', 'lock', 'unlock', 'forget', 'clean', 'replace', 'raise_told',
             'commit', 'reopen', 'truncate', 'pack'],
            [2, 6, 2, 8, 6, 1, 2, 2, 1, 3, 1, .5, .7])[0])()

    def answers(self, database):
        rnd = random.Random(self.state[1])
        partitions = rnd.randrange(1, 6)
        chunks = dict(placement=Placement(partitions, rnd.randint(1, 3)),
                      max_rows=rnd.randrange(1, 9),
                      rows=tuple(rnd.sample(range(partitions), rnd.randrange(partitions + 1))))
        engine = Tolerant(database.engine)
        return dict(everything(engine), corrupt=engine.corrupt,
                    some_records=all_records(engine, **chunks)[0],
                    some_transactions=all_transactions(engine, **chunks)[0],
                    values=[repr(engine.get('v%d' % i)) for i in range(3)])


@pytest.mark.long
@pytest.mark.parametrize('name, seed', [
    ('loading', 0), ('loading', 6), ('sqlite', 0), ('sqlite', 1), ('files', 2), ('files', 3),
    ('mysql', 13), ('rocksdb', 17)])
def test_engines_answer_alike(tmp_path, mariadb, name, seed):
    databases = [MAKERS[maker](tmp_path, mariadb) for maker in ('memory', name)]
    player = Player(seed, databases)
    # A comparison makes thousands of queries, which is slow with a server.
    interval = 5 if name in ('mysql', 'rocksdb') else 1
    try:
        for number in range(1, 31):
            for _ in range(8):
                player.step()
                if name == 'loading':
                    player.bulk_load()
                databases[1].engine.release(30)
                if name == 'rocksdb':
                    player.commit()     # it can't read all that one commit has
            if number % interval == 0:
                expected, found = map(player.answers, databases)
                assert found == expected
            if player.rnd.random() < .3:
                assert len({(clean(database.engine) or 1) and database.engine.measure()[0]
                            for database in databases}) == 1
    finally:
        for database in databases:
            database.close()
