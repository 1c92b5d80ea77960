"""`neoctl maintenance`: nodes that are expected to be away (docs/design/policies.md)."""
from math import inf

from ....cluster.nodes.node import Node
from ....cluster.notes.declared import MAINTENANCE
from ...notes import Notes
from ...tables import Tables
from .stopwatches import Stopwatches, note_interval


class MaintenanceWindows:
    """Times the maintenance in the committed table, and removes what has expired."""

    def __init__(self, node: Node, tables: Tables, notes: Notes) -> None:
        self._node, self._tables = node, tables
        self._watches = Stopwatches(node, notes, MAINTENANCE)

    def left(self) -> dict[str, float]:
        """Return the remaining seconds of each node in maintenance."""
        return {window.node: max(0.0, window.seconds - self._watches.read(window.ptid))
                for window in self._tables.in_force.maintenance}

    def table_changed(self) -> None:
        ptids = {window.ptid for window in self._tables.in_force.maintenance}
        self._watches.update(running=ptids, paused=())

    def advance(self) -> float:
        """End what has expired, and return the seconds until the next call.  No table may be
        pending."""
        table, left = self._tables.in_force, self.left()
        interval = min([note_interval(window.seconds) for window in table.maintenance], default=inf)
        self._watches.save(interval)
        expired = [id for id, seconds in left.items() if not seconds]
        if expired:
            self._node.log('the maintenance of %s has expired', ', '.join(expired))
            self._tables.write(table.with_maintenance(
                [window for window in table.maintenance if window.node not in expired]))
        return min([interval, *filter(None, left.values())])
