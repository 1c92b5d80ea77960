"""On which objects transactions have conflicted: the primary is told soon after."""
from collections.abc import Sequence
from typing import Any

from ...cluster.conflicts import ConflictTable
from ...cluster.references import class_name
from ...protocol.limits import CONFLICTS_KEPT, CONFLICTS_TOLD
from ...protocol.packets import ConflictsMet
from ...protocol.types import MAX_ID, Conflicts

TIMER = 'conflicts'


class ConflictReports:

    def __init__(self) -> None:
        self._untold: ConflictTable | None = None       # while there is one, the timer is set

    def met(self, client: Any, transaction: Any, conflicts: Sequence[tuple[Any, ...]]) -> None:
        """As `Client.vote` gives them.  They share what the transaction has waited for since its
        last ones."""
        client.activity.conflicts += len(conflicts)
        waited = max(0.0, transaction.took - transaction.took_to_conflict)
        transaction.took_to_conflict = transaction.took
        for oid, *_ in conflicts:
            self._add(client, Conflicts(oid, _class_of(client, transaction, oid), 1, 0,
                                        int(waited * 1e6 / len(conflicts)) & MAX_ID))

    def not_resolved(self, client: Any, transaction: Any, oid: int) -> None:
        """The transaction fails by a conflict that it has `met`."""
        self._add(client, Conflicts(oid, _class_of(client, transaction, oid), 0, 1, 0))

    def _add(self, client: Any, conflicts: Conflicts) -> None:
        if self._untold is None:
            self._untold = ConflictTable(CONFLICTS_KEPT)
            self._tell_soon(client)
        self._untold.add((conflicts, conflicts._replace(oid=None)))

    def _tell_soon(self, client: Any) -> None:
        client.set_timer(TIMER, client.now + CONFLICTS_TOLD, self._tell)

    def _tell(self, client: Any) -> None:
        if client.primary is None:
            self._tell_soon(client)
        elif self._untold is not None:
            client.send(client.primary, ConflictsMet(self._untold.most()))
            self._untold = None


def _class_of(client: Any, transaction: Any, oid: int) -> str:
    """From what was stored; for what was only read, or is undone, from the cache."""
    record = transaction.records.get(oid)
    if record is not None and record.data is not None:
        return class_name(record.encoding, record.data)
    serial = transaction.checks.get(oid, 0) if record is None else record.base or 0
    entry = client.cache.holds(oid, serial + 1, serial)
    return '' if entry is None or entry.data is None else class_name(entry.encoding, entry.data)
