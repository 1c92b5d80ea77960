"""The outcome of a commit whose site cannot be asked any more.

A standby does not keep the ttids of its upstream, so the client looks among the replicated
transactions for one that could be its own."""
from collections.abc import Callable
from typing import Protocol

from ....cluster.ids import without_chunks
from ...cache.catching_up import Missing
from ...commit.outages import Routed
from ..operation import Member


class InDoubt(Protocol):
    """The Finishing of the commit."""

    ttid: int
    oids: tuple[int, ...]
    lowest: int
    imposed: int | None
    cluster_id: bytes | None

    @property
    def transaction(self) -> Routed | None: ...


class Search(Missing):
    """Ends by calling `known(client, ttid, tid or None, doubt)`."""

    def __init__(self, client: Member, finishing: InDoubt,
                 known: Callable[[Member, int, int | None, str], None]) -> None:
        self._finishing = finishing
        self._known = known
        self._primary = client.primary

    def begin(self, client: Member) -> None:
        finishing, upstream = self._finishing, client.table.upstream
        last = client.heard
        if upstream is not None and upstream.cluster_id == finishing.cluster_id:
            last = min(last, upstream.whole or 0)       # later ones were committed here
        if finishing.imposed is not None:
            self._conclude(client, None, 'a part of the import may have been replicated')
        elif last < finishing.lowest:
            self._conclude(client, None)
        else:
            self.ask_all(client, finishing.lowest - 1, last)

    def _succeed(self, client: Member) -> None:
        finishing = self._finishing
        transaction, written = finishing.transaction, set(without_chunks(finishing.oids))
        tids = sorted([tid for tid, oids in self._found.items() if set(oids) == written])
        has_new_object = False
        if transaction is not None:
            bases = {oid: record.base or 0 for oid, record in transaction.records.items()}
            newest, of_tid = max(bases.values(), default=0), transaction.table.placement.of_tid
            tids = [tid for tid in tids if tid > newest and of_tid(tid) == of_tid(finishing.ttid)]
            has_new_object = any(oid and not base for oid, base in bases.items())
        if tids and not has_new_object:     # only this client could have stored a new oid
            self._conclude(client, None, 'transaction %#x wrote the same objects' % tids[0])
        else:
            self._conclude(client, tids[0] if tids else None)

    def give_up(self, client: Member, reason: str) -> None:
        self.stop(client)
        self._conclude(client, None, reason)

    def _conclude(self, client: Member, tid: int | None, doubt: str = '') -> None:
        if client.primary is self._primary:     # otherwise there is a new Search with the next one
            self._known(client, self._finishing.ttid, tid, doubt and (
                'its site was lost meanwhile, and at site %s, %s' % (client.cluster, doubt)))
