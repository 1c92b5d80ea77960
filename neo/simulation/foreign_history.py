"""A copy of a foreign history under faults, checked against a model.

The model is the list of the source's transactions.  The cluster must always hold a prefix of it,
and all of it once the copier's own ordinary commit is admitted.  The copier is careless: after an
error it often just continues, so only the client's ledger prevents a gap."""
from collections.abc import Iterator
from contextlib import suppress
from functools import partial
from random import Random
from typing import Any

from ..client.blobs.import_uploads import ImportUploads
from ..client.encoding.compression import uncompressed
from ..client.encoding.records import pack
from ..client.exception import NEOStorageError
from ..client.importing.batcher import BATCH_BYTES, BATCH_RECORDS, BATCH_TRANSACTIONS, LARGE
from ..client.importing.imports import Imports, batches
from ..client.importing.ledger import ImportLedger
from ..ctl.node import Ctl
from ..protocol.limits import MAX_METADATA, OUTCOME_TIMEOUT, WAIT_TIMEOUT
from ..protocol.packets import Truncate
from .simulation import Simulation
from .turns import wait

LENGTH = 60                     # transactions of an ordinary source
OWN_OID = 1 << 20               # written only by ordinary commits
# The bytes of a description, the number of records, and the bytes of each.
EXTREMES = [(BATCH_BYTES, 0, 0), (BATCH_BYTES + 1, 0, 0), (BATCH_BYTES // 2, 0, 0),
            (MAX_METADATA, 1, 1), (0, BATCH_RECORDS, 1), (0, BATCH_RECORDS + 1, 1),
            (0, 1, BATCH_BYTES), (0, 1, LARGE + 1)]


def make_source(rnd: Random, is_extreme: bool) -> list[Any]:
    """Return transactions with the tids 1, 2, 3…"""
    shapes = [(rnd.randrange(9), rnd.randrange(4), 8) for _ in range(LENGTH)]
    shapes += [(0, 1, BATCH_BYTES // 2)] * 3
    if is_extreme:
        shapes += EXTREMES
    rnd.shuffle(shapes)
    if is_extreme:
        shapes += [(0, 0, 0)] * (2 * BATCH_TRANSACTIONS + 1)
    return [(tid, ' ', b'%d' % tid, bytes(note), b'',
             [(oid, rnd.randbytes(size), None) for oid in range(count)])
            for tid, (note, count, size) in enumerate(shapes, 1)]


class Copier:
    """One Storage that writes the source.  Its methods block in virtual time."""

    def __init__(self, application: Any, source: list[Any]) -> None:
        self.access = application.access
        self.ledger = ImportLedger(self.access)
        self.position = 0               # the last tid that a call has accepted
        self._source = source
        self._imports = Imports(self.access, self.ledger, uncompressed,
                                partial(ImportUploads, None))

    def restore(self, count: int) -> None:
        self.access.ready()
        for tid, status, user, note, extension, revisions in self._source[self.position:][:count]:
            records = [pack(uncompressed, oid, None, tid, data) for oid, data, _ in revisions]
            self.ledger.restore((tid, status, user, note, extension, records))
            self.position = tid

    def import_(self, count: int) -> None:
        for tid in self._imports.run(batches(self._source[self.position:][:count], count // 2 + 1)):
            self.position = tid

    def last_tid(self) -> int:
        self.ledger.settle()
        return self.access.run(lambda core: core.sync())


class ForeignHistory:

    def __init__(self, seed: int, is_extreme: bool = False) -> None:
        self.rnd = Random(seed)
        self.sim = Simulation(seed, storages=2, replicas=seed % 2, partitions=2, clients=2,
                              masters=3, stateful=('M1', 'M2', 'M3')).start()
        self.source = make_source(self.rnd, is_extreme)
        self.copier = Copier(self.sim.applications['C1'], self.source)
        self.errors: list[str] = []
        self._is_truncating = False
        self._is_disturbed = True

    def run(self) -> list[str]:
        """Return the differences from the model."""
        faults = [self._fail_over, self._lose_storages, self._freeze_in_finish, self._interrupt,
                  self._help, self._truncate]
        chosen = self.rnd.sample(faults, self.rnd.randint(2, 5))
        if self.rnd.random() < .2:
            chosen.append(self._overtake)
        copying = self._spawn('C1', self._copy)
        for fault in chosen:
            self.sim.run_for(self.rnd.random() / 4)
            fault()
        self._is_disturbed = False
        self.sim.wait(copying, seconds=600)
        if copying.error is not None:
            raise copying.error
        self.sim.run_for(10)
        return self.sim.world.violations + list(self._differences(copying.result))

    def _spawn(self, client: str, function: Any) -> Any:
        return self.sim.do(client, self.sim.applications[client].run(function))

    def _copy(self) -> bool:
        """Return whether an ordinary commit was admitted; if not, another one has ended it."""
        copier = self.copier
        resumes = False
        while True:
            wait(self.rnd.random() / 5)
            try:
                # No client can know that a truncation has outdated its caller's last tid.
                if resumes and not self._is_truncating:
                    copier.position = copier.last_tid()
                    resumes = False
                if copier.position > len(self.source):
                    return False
                if copier.position == len(self.source):
                    copier.ledger.admit()
                    return True
                count = self.rnd.randint(1, 5)
                if self._is_disturbed:  # the last transaction follows all faults
                    count = min(count, len(self.source) - copier.position - 1)
                elif copier.position > LENGTH:
                    count = len(self.source)
                self.rnd.choice([copier.restore, copier.restore, copier.import_])(count)
            except NEOStorageError as error:
                self.errors.append(str(error))
                resumes = self.rnd.random() < .5

    def _fail_over(self) -> None:
        sim = self.sim
        for name in sim.master_names:
            if sim.world.node(name) is sim.primary():
                sim.kill(name)
        sim.run_for(30, sim.running)
        sim.restart()

    def _lose_storages(self) -> None:
        self.sim.kill(*self.sim.storage_names)
        self.sim.run_for(self.rnd.choice([1, WAIT_TIMEOUT + 5]))
        self.sim.restart()
        self.sim.run_for(30, self.sim.running)

    def _freeze_in_finish(self) -> None:
        """Leave a commit in doubt."""
        sim = self.sim
        sim.run_for(5, lambda: self.copier.access.core.outcomes.finishing)
        sim.run_for(self.rnd.random() * 4 * sim.world.network.mean_delay)
        others = [name for name in sim.world.permanent() if name != 'C1']
        for name in others:
            sim.freeze(name)
        sim.run_for(OUTCOME_TIMEOUT + 5)
        for name in others:
            sim.thaw(name)

    def _interrupt(self) -> None:
        self.sim.run_for(5, lambda: self.copier.access.core.imports.queue)
        self.sim.applications['C1'].replace()

    def _help(self) -> None:
        """Another client copies the next transactions."""
        def copy() -> None:
            other = Copier(self.sim.applications['C2'], self.source[:-1])
            with suppress(NEOStorageError):
                other.position = other.last_tid()
                other.import_(3)
        self.sim.wait(self._spawn('C2', copy))

    def _overtake(self) -> None:
        self.sim.wait(self.sim.commit('C2', **{'o%d' % OWN_OID: 0}))

    def _truncate(self) -> None:
        sim = self.sim
        copier = self.copier
        if not sim.run_for(30, lambda: copier.ledger.committed == copier.position > 0):
            return
        self._is_truncating = True
        request = Truncate(self.rnd.randrange(copier.position))
        ended: list[Any] = []
        sim.add_operator('O1', lambda machine, rnd: Ctl(rnd, sim.admin, request), ended.append)
        sim.world.start('O1')
        sim.run_for(120, lambda: ended)
        sim.run_for(5)
        self._is_truncating = False

    def _differences(self, is_confirmed: bool) -> Iterator[str]:
        past = self.sim.past()
        yield from past.different
        tids = sorted(tid for tid in past.transactions if tid <= len(self.source))
        prefix = self.source[:len(tids)]
        if tids != [tid for tid, *_ in prefix]:
            yield 'the copy has a gap: %s' % tids
        expected = {(oid, tid): data for tid, *_, revisions in prefix for oid, data, _ in revisions}
        if expected != {key: data for key, data in past.data.items() if key[0] != OWN_OID}:
            yield 'the records differ from those of the source'
        if is_confirmed and len(tids) < len(self.source):
            yield 'a commit was admitted after %d of %d transactions' % (
                len(tids), len(self.source))
