"""Every moment that a backup offers is what the database was then, whatever has happened.

More seeds: NEO_BACKUP_SEEDS=200.
"""
import io
import os
import shutil
import time
from contextlib import suppress
from random import Random

import pytest
from ZODB.POSException import UndoError
from ZODB.utils import u64

from neo.backup.restoring.restore import facts_at
from neo.backup.source.source import Source
from neo.backup.store.branches import Branch
from neo.backup.store.directory import Directory
from neo.backup.store.errors import BackupError
from neo.backup.verifying.comparison import Comparison
from neo.cli.progress import Progress
from neo.cluster.ids import time_of
from neo.history.errors import Interrupted
from neo.protocol.limits import BLOB_CHUNK

from .sites import Contents, Site, address, succeeds

STEPS = 45


class Model:
    """`states` are what applications have read after each transaction, in any history; `tids` are
    those of the present one."""

    def __init__(self, site: Site, rnd: Random) -> None:
        self.site, self.rnd = site, rnd
        self.states: dict[int, list[Contents]] = {}
        self.tids: list[int] = []
        self.packed = 0
        self.moments: list[float] = []                  # at which backups have ended
        self.mirror = site.directory / 'mirror'         # nothing is ever deleted there
        self.note(site.commit({0: b'root'}))

    def note(self, tid: int) -> None:
        self.tids.append(tid)
        self.states[tid] = [self.site.contents()]

    def commit(self) -> None:
        rnd, existing = self.rnd, set(self.site.contents())
        oids = rnd.sample(range(1, Site.OIDS), 3)
        records: dict[int, bytes | None] = {oids[0]: b'%d' % rnd.getrandbits(32)}
        if oids[1] in existing and rnd.random() < .3:
            records[oids[1]] = None
        blobs = {oids[2]: rnd.randbytes(rnd.choice([0, 10, BLOB_CHUNK + 1]))} if (
            rnd.random() < .4) else {}
        if rnd.random() < .5:
            records[0] = b' '.join([b'root', *[
                b'%d' % oid for oid in sorted({*existing, oids[0], *blobs}) if rnd.random() < .8]])
        self.note(self.site.commit(records, blobs))

    def undo(self) -> None:
        if self.tids[1:]:
            with suppress(UndoError):
                self.note(self.site.commit({}, undo=self.rnd.choice(self.tids[1:][-3:])))

    def pack(self) -> None:
        self.packed = max(self.packed, self.rnd.choice(self.tids[-6:]))
        self.site.pack(time_of(self.packed) + 1e-5)
        state = self.states[self.tids[-1]][-1]
        for transaction in self.site.storage.iterator():
            if u64(transaction.tid) > self.tids[-1]:    # it has collected garbage
                self.tids.append(u64(transaction.tid))
                self.states[self.tids[-1]] = [self.site.contents()]
        assert self.site.contents().items() <= state.items()

    def truncate(self) -> None:
        possible = [tid for tid in self.tids[-5:] if tid > self.packed]
        if possible:
            tid = self.rnd.choice(possible)
            self.site.truncate(tid)
            del self.tids[self.tids.index(tid) + 1:]
            self.states[tid].append(self.site.contents())       # collected garbage stays away

    def compare(self) -> None:
        """Packs, truncations and later commits are no differences."""
        with suppress(BackupError, FileNotFoundError), Directory(
                str(self.site.folder)).reading() as folder:
            if folder.current:
                comparison = Comparison(folder, folder.current, Source('test', self.site.storage),
                                        Progress(io.StringIO()), 1)
                comparison.run()
                assert not comparison.problems

    def back_up(self) -> None:
        """Something happens after any transaction that it reads."""
        def meanwhile() -> bool:
            chance = self.rnd.random()
            if chance < .02:
                raise KeyboardInterrupt
            if chance < .1:
                self.rnd.choice([self.commit, self.pack, self.pack, self.truncate])()
            return chance > .93
        with suppress(Interrupted, KeyboardInterrupt):
            self.site.back_up_with(meanwhile, full=self.rnd.random() < .05)
            self.moments.append(time.time())

    def offered(self, since: float) -> dict[tuple[int, int], object]:
        """Return the facts of the points since then, by branch and tid."""
        with Directory(str(self.site.folder)).reading() as folder:
            return {(branch.number, tid): (facts.packed, facts.whole_from, facts.next_oid)
                    for branch in folder.branches for tid in self.states
                    if time_of(tid) >= since and branch.best((tid, tid))
                    for facts in [facts_at(folder, branch, tid)]}

    def expire(self) -> None:
        if self.moments:
            moment = self.rnd.choice(self.moments[-3:])
            before = self.offered(moment)
            shutil.copytree(self.site.folder, self.mirror, dirs_exist_ok=True)
            self.site.expire(moment, removes=self.rnd.random() < .7)
            assert self.offered(moment) == before

    def restore_all(self) -> list[Branch]:
        site, compared = self.site, 0
        assert site.restored() == site.contents()
        with Directory(str(site.folder)).reading() as folder:
            branches = folder.branches
        for branch in branches:
            own = branch.files[0].fork
            for first, last in branch.spans():
                for moment in {first, last, *[tid for tid in self.states if first <= tid <= last]}:
                    if moment >= own:   # others are read from the same files as in its parent
                        then = max(tid for tid in self.states if tid <= moment)
                        found = site.restored('--at', hex(moment), '--branch', branch.number)
                        assert found in self.states[then], (branch.number, hex(moment))
                        compared += 1
        assert compared
        return branches


@pytest.mark.release
@pytest.mark.parametrize('seed', range(int(os.environ.get('NEO_BACKUP_SEEDS', 3))))
def test_all_that_is_offered_is_what_was(site: Site, seed: int) -> None:
    rnd = Random(seed)
    model = Model(site, rnd)
    for step in rnd.choices([model.commit, model.undo, model.pack, model.truncate, model.back_up,
                             model.expire], [10, 3, 3, 1, 5, 2], k=STEPS):
        step()
        if step in (model.pack, model.truncate, model.expire):
            model.compare()
    site.back_up()
    succeeds('--check', site.folder, *address(site.cluster))
    branches = model.restore_all()
    shutil.copytree(site.folder, model.mirror, dirs_exist_ok=True)
    site.folder, original = model.mirror, site.folder
    succeeds('--check', site.folder)
    assert site.restored() == site.contents()
    site.folder = original
    # The same into a cluster.
    branch, last = rnd.choice([(it, last) for it in branches for _, last in it.spans()])
    expected = site.restored('--at', hex(last), '--branch', branch.number)
    site.truncate(0)
    succeeds('--restore', site.folder, *address(site.cluster), '--at', hex(last), '--branch',
             branch.number)
    assert site.contents() == expected
