"""Warns if nobody ends the suspension of packs that a restore has begun
(docs/design/policies.md, "Standbys and restored clusters")."""
from ....cluster.nodes.node import Node
from ....cluster.notes.declared import SUSPENDED_PACKS, Suspension
from ....cluster.table.incomplete import is_partial
from ....cluster.table.policies import KEEP_HISTORY
from ....protocol.types import PolicyStatus
from ...notes import Notes
from ...tables import Tables
from ..sites.drill import Drills
from .completeness import Completeness
from .staging_mark import StagingMark

WARN_AFTER = 86400              # seconds in which to check the restored site
WARNING = ('packs have been suspended for more than a day since a restore, so the database keeps'
           ' growing. Once you have checked the site, run `neoctl resume`')


class SuspendedPacks:
    """A PolicyPart that reports on keep-history while AutomaticPacks does not."""

    def __init__(self, node: Node, tables: Tables, notes: Notes, completeness: Completeness,
                 drills: Drills, staging: StagingMark) -> None:
        self._node = node
        self._tables = tables
        self._notes = notes
        self._completeness = completeness
        self._drills = drills
        self._staging = staging

    @property
    def _timeline(self) -> str:
        assert self._tables.history is not None
        return self._tables.history.hex()

    def _awaits_operator(self) -> bool:
        """Return whether `neoctl resume` is due in this cluster, and would let it pack."""
        table = self._tables.in_force
        if KEEP_HISTORY not in table.policies.suspended or table.restoring:
            return False
        # A standby has the policies of its upstream, which warns.  A drill ends as a standby.
        if table.read_only or self._drills.is_running:
            return False
        return self._staging.read() is None     # each refresh suspends them, and replaces the data

    def _began(self) -> int | None:
        """Return the time at which the suspension began.  A note of another timeline is of an
        earlier restore, and one from the future is of a primary whose clock was ahead."""
        noted = self._notes.first(SUSPENDED_PACKS)
        if noted is None or noted.timeline != self._timeline or noted.time > self._node.now:
            return None
        return noted.time

    def table_changed(self) -> None:
        if not self._awaits_operator():
            self._notes.put(SUSPENDED_PACKS)
        elif self._began() is None:
            self._notes.put(SUSPENDED_PACKS, Suspension(self._timeline, int(self._node.now)))

    def status(self) -> PolicyStatus | None:
        began = self._began()
        if began is None or self._node.now < began + WARN_AFTER:
            return None
        if is_partial(self._completeness.reason):       # nothing would be packed anyway
            return None
        return PolicyStatus(KEEP_HISTORY, '', WARNING, ())
