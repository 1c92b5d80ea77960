"""Work that needs a bypassed storage comes before its bypass (docs/design/slow-machines.md,
"Planned stops")."""
from collections.abc import Collection

from ....cluster.formatting import rows_text
from ....cluster.monitoring.machines import machine_names
from ....cluster.monitoring.may_stop import stops_needing
from ....cluster.nodes.node import Node, Peer
from ....protocol.packets import AskBeforeStop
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
        self._expected: dict[str, float] = {}       # by storage: until when
        self._stopped: dict[str, Peer] = {}         # by id: the last connection that said so
        self._warned: dict[Peer, bool] = {}         # the last AskBeforeStop of each storage

    def work_beside(self, ids: Collection[str]) -> str:
        """Describe planned work that needs these storages, or return ''."""
        table = self._tables.newest
        work = self._planned()
        needing = self._needing(ids, work)
        work |= {id: '%s is being drained' for id in table.leaving}
        # A drain ends only when the other cells of its partitions are readable.
        drains = self._apart(ids, [id for id in table.leaving if self._is_there(id, ids)])
        needing += [id for id in drains if any(id in self._partners(sick) for sick in ids)]
        if not needing:
            return ''
        return work[needing[0]] % needing[0]

    def bypassed_beside(self, ids: Collection[str]) -> list[str]:
        """Return the storages that have to catch up because of further work on these nodes."""
        work = [*self._planned(), *ids]
        return [sick for sick in filter(self._may_catch_up, self._times.set_aside())
                if not set(ids).isdisjoint(self._needing([sick], work))]

    def _planned(self) -> dict[str, str]:
        """Return the nodes that may stop at any moment, each with a template that says why."""
        work = {window.node: '%s is in maintenance' for window in self._tables.newest.maintenance}
        work |= {id: '%s is about to stop' for id in self._stopping()}
        return work

    def _needing(self, sick: Collection[str], work: Collection[str]) -> list[str]:
        """Return the nodes of this work that `may-stop` refuses for lack of these storages."""
        stopping = self._apart(sick, [id for id in work if self._is_there(id, sick)])
        if not stopping:
            return []
        return stops_needing(self._announcements.describe_daemons(), self._tables.newest,
                             self._node.id, sick, stopping)

    def _is_there(self, id: str, sick: Collection[str]) -> bool:
        """A node that has stopped already counts among the missing copies and voters."""
        return id in sick or id == self._node.id or id in self._members.reached()

    def _apart(self, sick: Collection[str], work: Collection[str]) -> list[str]:
        """Leave out the work that takes a sick storage away too, since it gains nothing by it."""
        if set(sick).isdisjoint(work):
            return list(work)
        machines = machine_names(self._announcements.describe_daemons())
        own = {machines.get(id) for id in sick if id in work}
        return [id for id in work if machines.get(id) not in own]

    def _partners(self, sick: str) -> set[str]:
        """Return the other storages that have a partition of this one."""
        return {id for cells in self._tables.newest.rows if sick in cells for id in cells} - {sick}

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
        for id in self._times.set_aside():
            if id in ids or not self._may_catch_up(id):
                continue
            needed = {partition for table in (self._tables.in_force, self._tables.newest)
                      for partition in table.out_of_date.get(id, ())
                      if set(ids).issuperset(table.readable[partition])}
            if needed:
                return '%s was bypassed, and has not caught up on %s' % (
                    self._members.describe(id), rows_text(sorted(needed)))
        return ''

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
        needing: set[str] = set()
        for sick in filter(self._may_catch_up, self._times.set_aside()):
            needing.update(self._partners(sick))
        for sick in suspects:
            needing.update(self._partners(sick).difference(suspects))
        warned = {peer: id in needing for id, peer in storages.items()
                  if peer.data.settled and peer.knows(AskBeforeStop)}
        for peer, is_needed in warned.items():
            if is_needed != self._warned.get(peer):
                self._node.send(peer, AskBeforeStop(is_needed))
        self._warned = warned
