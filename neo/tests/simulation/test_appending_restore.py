"""A restore that appends gives the tids of removed transactions to other data."""
from contextlib import closing, suppress
from typing import Any

import pytest
from msgpack import packb

from neo.client.core.primary_requests import Question
from neo.client.exception import NEOStorageError
from neo.protocol.packets import AdoptFacts, BeginRestore
from neo.protocol.types import BackupPoint, ClientKind, Incomplete, RestorePlan
from neo.simulation.foreign_history import Copier
from neo.simulation.sites import Site
from neo.simulation.two_sites import START, TwoSites

PLAN = RestorePlan(BackupPoint('/backup', 1, 5), None, 9, 1000)


def ask(site: Site, request: Any) -> None:
    def thread() -> Any:
        with suppress(NEOStorageError):     # a truncation closes the connection
            yield site.application.client.attempt(Question(request))
    site.sim.wait(site.do(thread()))


def copy(site: Site, tids: range, data: bytes) -> None:
    """Import transactions that each write the object of their number, and list it in the root."""
    source = [(tid, ' ', b'', data, b'', [(0, packb([(tid, tid, data)]), None), (tid, data, None)])
              for tid in tids]
    copier = Copier(site.application, source)
    thread = site.do(site.application.run(copier.import_, len(source)))
    site.sim.wait(thread)
    assert thread.error is None


def incomplete(site: Site) -> Incomplete:
    return site.sim.primary().serving.completeness.reason


@pytest.mark.parametrize('kept, is_away', [(2, False), (2, True), (4, True)])
def test_a_standby_and_an_absent_storage_get_the_new_data(kept: int, is_away: bool) -> None:
    with closing(TwoSites(1, batch=1, storages=3, replicas=1, partitions=3, masters=1,
                          stateful=())) as sites:
        a, b = sites.a, sites.b
        a.application.client.client_kind = ClientKind.WORKER     # applications are kept out
        copy(a, range(1, 5), b'old')
        b.order(START)
        sites.run_for(3)
        if is_away:
            sites.cut_line()
            a.sim.kill(a.sim.storage_names[0])
            sites.run_for(3)
        ask(a, BeginRestore(PLAN, a.sim.primary().tables.history, 4, kept, True))
        sites.run_for(3)
        copy(a, range(kept + 1, 9), b'new')
        if not is_away:
            sites.run_for(3)
            assert incomplete(b) is Incomplete.UPSTREAM
        ask(a, AdoptFacts(0, 0, 0, False))

        sites.heal()
        if is_away:
            restored = a.sim.primary().tables.history
            assert sites.run_for(30, lambda: b.sim.primary()
                                 and b.sim.primary().tables.in_force.upstream.history == restored)
            assert incomplete(b)
        assert sites.run_for(30, lambda: b.sim.primary() and not incomplete(b))
        assert b.sim.primary().serving.transactions.last_told == 8
        assert sites.judge() == []
        data = b.sim.past().data
        assert [data[tid, tid] for tid in range(1, 9)] == [b'old'] * kept + [b'new'] * (8 - kept)


def test_a_rollback_leaves_a_lagging_standby_complete() -> None:
    with closing(TwoSites(1, batch=1, storages=1, replicas=0, partitions=1, masters=1,
                          stateful=())) as sites:
        a, b = sites.a, sites.b
        a.application.client.client_kind = ClientKind.WORKER
        copy(a, range(1, 5), b'old')
        b.order(START)
        sites.run_for(3)
        sites.cut_line()
        sites.run_for(3)
        ask(a, BeginRestore(PLAN, a.sim.primary().tables.history, 4, 2, False))
        sites.run_for(3)
        copy(a, range(5, 9), b'new')
        sites.heal()
        history = a.sim.primary().tables.history
        assert sites.run_for(30, lambda: b.sim.primary()
                             and b.sim.primary().tables.in_force.upstream.history == history)
        assert b.sim.primary().serving.transactions.last_told < 8 and not incomplete(b)
