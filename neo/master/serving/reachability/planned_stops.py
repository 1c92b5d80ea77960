"""Work that needs a bypassed storage comes before its bypass (docs/design/slow-machines.md,
"Planned stops")."""
from collections.abc import Collection

from ....cluster.formatting import rows_text
from ....cluster.ids import node_order
from ....cluster.monitoring.machines import machine_names
from ....cluster.monitoring.may_stop import stops_needing
from ....cluster.nodes.node import Node, Peer
from ....protocol.packets import AskBeforeStop
from ....protocol.types import NodeKind
from ...announcements import Announcements
from ...members import Members
from ...tables import Tables
from .bypass_times import BypassTimes

ANNOUNCED_FOR = 20.0            # seconds after the last PrepareStop in which the stop is expected
RETURNS_WITHIN = 15.0           # seconds of silence after which nobody waits for a storage


class PlannedStops:
    """Of one term."""

    def __init__(self, node: Node, members: Members, tables: Tables, announcements: Announcements,
                 times: BypassTimes) -> None:
        self._node = node
        self._members = members
        self._tables = tables
        self._announcements = announcements
        self._times = times
        self._began = node.now
        self._expected: dict[str, float] = {}       # by node id: until when
        self._stopped: dict[str, Peer] = {}         # by id: the last connection that said so
        self._warned: dict[Peer, bool] = {}         # the last AskBeforeStop of each storage

    def work_beside(self, ids: Collection[str]) -> str:
        """Describe planned work that needs these storages, or return ''."""
        work = self._planned()
        for id in self._needing(ids, work):
            return work[id] % id
        # A drain ends only when the other cells of its partitions are readable.
        for id in self._apart(ids, self._tables.newest.leaving):
            if id in self._partners(ids):
                return '%s is being drained' % id
        return ''

    def bypassed_beside(self, ids: Collection[str]) -> list[str]:
        """Return the storages that have to catch up because of further work on these nodes."""
        work = [*self._planned(), *ids]
        return [sick for sick in filter(self._may_catch_up, self._times.set_aside())
                if not set(ids).isdisjoint(self._needing([sick], work))]

    def leaving_one_copy(self, ids: Collection[str]) -> list[str]:
        """Return the bypassed storages that have a partition of which further work on these nodes
        leaves a single readable copy."""
        table = self._tables.newest
        work = {*self._planned(), *ids}
        exposed = set()
        for cells, readable in zip(table.rows, table.readable):
            if not set(ids).isdisjoint(readable) and len(set(readable) - work) == 1:
                exposed.update(cells)
        return sorted(exposed.intersection(self._announcements.bypassed) - work, key=node_order)

    def _planned(self) -> dict[str, str]:
        """Return the nodes that may stop at any moment, each with a template that says why."""
        work = {window.node: '%s is in maintenance' for window in self._tables.newest.maintenance}
        work |= {id: '%s is about to stop' for id in self._stopping()}
        return work

    def _needing(self, sick: Collection[str], work: Collection[str]) -> list[str]:
        """Return the nodes of this work that `may-stop` refuses for lack of these storages."""
        stopping = self._apart(sick, work)
        if not stopping:
            return []
        return stops_needing(self._announcements.describe_daemons(), self._tables.newest,
                             self._node.id, sick, stopping)

    def _apart(self, sick: Collection[str], work: Collection[str]) -> list[str]:
        """Return the nodes of this work that can gain by the end of a bypass.  One that has stopped
        already cannot, nor one that stops together with a sick storage on its machine."""
        running = {*self._members.reached(), self._node.id}
        found = [id for id in work if id in running]
        if set(sick).isdisjoint(work):
            return found
        machines = machine_names(self._announcements.describe_daemons())
        own = {machines.get(id) for id in sick}
        return [id for id in found if machines.get(id) not in own]

    def _partners(self, sick: Collection[str]) -> set[str]:
        """Return the other storages that have a partition of one of these."""
        if not sick:                    # as nearly always
            return set()
        rows = [cells for cells in self._tables.newest.rows if not cells.keys().isdisjoint(sick)]
        return {id for cells in rows for id in cells}.difference(sick)

    def _stopping(self) -> list[str]:
        expected = [id for id, until in self._expected.items() if self._node.now < until]
        # Until its connection closes, a storage that exits still seems to have a healthy copy.
        exiting = [id for id, peer in self._stopped.items()
                   if self._members.storages.get(id) is peer]
        return expected + exiting

    def prepare(self, ids: Collection[str]) -> str:
        """Expect these storages to stop.  Return what they should wait for, or ''."""
        for id in ids:
            if id in self._members.storages:
                self._expected[id] = self._node.now + ANNOUNCED_FOR
        staying = self._members.storages.keys() - {*ids, *self._stopping()}
        for id in self._times.set_aside():
            if id in ids or not self._may_catch_up(id):
                continue
            needed = {partition for table in (self._tables.in_force, self._tables.newest)
                      for partition in table.out_of_date.get(id, ())
                      if staying.isdisjoint(table.readable[partition])
                      and not set(ids).isdisjoint(table.readable[partition])}
            if needed:
                return '%s was bypassed, and has not caught up on %s' % (
                    self._members.describe(id), rows_text(sorted(needed)))
        return ''

    def expect_masters_beside(self, ids: Collection[str]) -> None:
        """A command that restarts these storages may stop the masters of their machines too."""
        daemons = self._announcements.describe_daemons()
        machines = machine_names(daemons)
        restarted = {machines.get(id) for id in ids}
        for node in daemons:
            if node.kind == NodeKind.MASTER and machines[node.id] in restarted:
                self._expected[node.id] = self._node.now + ANNOUNCED_FOR

    def stops_now(self, storage: Peer) -> None:
        """Note that this storage exits on request, so that nobody waits for it."""
        self._stopped[storage.id] = storage
        self._expected.pop(storage.id, None)

    def _may_catch_up(self, id: str) -> bool:
        """Return whether it is connected, or was just now: a sick storage often reconnects."""
        peer = self._members.storages.get(id)
        if peer is not None:
            return peer is not self._stopped.get(id)
        heard: float = self._members.last_heard.get(id, self._began)
        if id in self._stopped and self._stopped[id].heard >= heard:
            return False
        return bool(self._node.now - heard < RETURNS_WITHIN)

    def warn_storages(self, suspects: Collection[str]) -> None:
        """Notify each storage whether to ask before it stops.  `suspects` may soon be bypassed:
        a warning that came only with the bypass could cross a stop on its way."""
        storages = self._members.storages
        needing = self._partners(suspects)
        for sick in filter(self._may_catch_up, self._times.set_aside()):
            needing.update(self._partners([sick]))
        warned = {peer: id in needing for id, peer in storages.items()
                  if peer.data.settled and peer.knows(AskBeforeStop)}
        for peer, is_needed in warned.items():
            if is_needed != self._warned.get(peer):
                self._node.send(peer, AskBeforeStop(is_needed))
        self._warned = warned
