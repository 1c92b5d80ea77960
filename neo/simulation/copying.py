"""Imports of other storages, in batches (neo.client.importing.imports) or one transaction at a time
(neo.client.importing.restoring).  They continue after the primary is lost."""
from collections.abc import Generator, Iterator
from random import Random
from typing import Any

from ..client.encoding.records import pack
from ..client.exception import NEOStorageError
from ..client.importing.imports import Imports
from ..client.importing.restoring import Restoring
from ..protocol.limits import RESTORE_BATCH
from ..protocol.types import Encoding
from . import application, history
from .access import SimulatedAccess
from .turns import Wait, follow, in_turns
from .workloads import Workload

MOST = 10                       # transactions of a copy
COPYING = .3                    # the others commit something themselves
FEW = 3                         # are enough for an import

Records = list[tuple[int, bytes, int | None]]       # (oid, data, back-pointer)


class Copies(Workload):
    """Transactions with imposed tids that repeatedly change the same objects, sometimes back to an
    earlier state.  Each client runs one import at a time."""

    kind = 'copy'

    def __init__(self, rnd: Random) -> None:
        super().__init__(rnd)
        self.busy: set[str] = set()     # labels of clients

    def initial(self) -> list[int]:
        return [0] * 20

    def transact(self, work: Any, rnd: Random) -> Generator[Any, Any, Any]:
        client = work.attempt.client
        if client in self.busy or rnd.random() > COPYING:
            yield from work.change(rnd.choice(self.oids), work.attempt.number)
            yield from work.commit()
            return
        self.busy.add(client)
        try:
            tids = work.soon(rnd.randint(1, MOST))
            copy = copy_in_batches if rnd.random() < .5 else copy_one_by_one
            yield from copy(work, list(self.transactions(work, rnd, tids)))
        finally:
            self.busy.discard(client)

    def transactions(self, work: Any, rnd: Random, tids: list[int]) -> Iterator['Copied']:
        former: dict[int, list[tuple[int, bytes]]] = {oid: [] for oid in self.oids}
        for number, tid in enumerate(tids):
            one, records = work.another() if number else work, Records()
            for oid in rnd.sample(self.oids, rnd.randint(1, 3)):
                data_tid, data = None, application.pack(one.attempt.number, number)
                if former[oid] and rnd.random() < .3:
                    data_tid, data = rnd.choice(former[oid])
                else:
                    former[oid].append((tid, data))
                records.append((oid, data, data_tid))
            yield Copied(one, tid, records)


class Copied:

    def __init__(self, work: Any, tid: int, records: Records) -> None:
        self.work, self.tid, self.records = work, tid, records

    def begins(self) -> 'Copied':
        attempt = self.work.attempt
        attempt.imposed = [(self.tid, {oid: data for oid, data, _ in self.records})]
        attempt.state, attempt.began = history.FINISHING, self.work.application.world.now
        self.work.history.imported[self.tid] = attempt
        return self

    def ends(self, wait: Wait, error: Exception | None) -> None:
        attempt = self.work.attempt
        if error is None:
            attempt.tid = self.tid
            follow(wait, self.work.committed())
        elif attempt.state == history.FINISHING:
            attempt.state = application.outcome_of(error)


def copy_in_batches(work: Any, copied: list[Copied]) -> Generator[Any, Any, Any]:
    """Import in batches of one transaction each, so that every outcome is known."""
    def run(wait: Wait) -> None:
        access = SimulatedAccess(work.application, wait)
        imports = Imports(access, Restoring(access), plain)
        left = list(copied)
        try:
            for _ in imports.run([(one.tid, 'p', b'', b'', b'', one.records)]
                                 for one in map(Copied.begins, copied)):
                left.pop(0).ends(wait, None)
        except NEOStorageError as error:
            for one in left:
                one.ends(wait, error)
            raise
    return in_turns(run)


def copy_one_by_one(work: Any, copied: list[Copied]) -> Generator[Any, Any, Any]:
    def run(wait: Wait) -> None:
        restoring, failed = Restoring(SimulatedAccess(work.application, wait)), None
        for one in copied:
            try:
                restoring.add((one.tid, 'p', b'', b'', b'', [
                    pack(plain, oid, None, one.tid, data, data_tid)
                    for oid, data, data_tid in one.begins().records]), RESTORE_BATCH // FEW)
            except NEOStorageError as error:
                failed = one.tid, error
                break
        restoring.settle()
        lost, why = restoring.lost or failed or (copied[-1].tid + 1, None)
        for one in copied:
            one.ends(wait, why if one.tid >= lost else None)
        if why is not None:
            raise why
    return in_turns(run)


def plain(data: bytes) -> tuple[int, bytes]:
    return Encoding.PLAIN, data
