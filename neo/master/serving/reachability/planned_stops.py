"""Work on one machine comes before the bypass of another (docs/design/slow-machines.md,
"Planned stops")."""
from collections.abc import Collection

from ....cluster.formatting import rows_text
from ....cluster.monitoring.machines import machine_names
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
        """Describe planned work that needs the copies of these storages, or return ''."""
        table = self._tables.newest
        work = {window.node: '%s is in maintenance' for window in table.maintenance}
        work |= {id: '%s is being drained' for id in table.leaving if table.rows_of(id)}
        work |= {id: '%s is about to stop' for id in self._stopping()}
        # A node that has stopped already counts among the missing copies and voters.
        running = {*self._members.reached(), self._node.id}
        work = {id: text for id, text in work.items() if id in running or id in ids}
        for sick in ids:
            for id in self._needing(sick, work):
                return work[id] % id
        return ''

    def bypassed_beside(self, ids: Collection[str]) -> list[str]:
        """Return the storages that have to catch up because of work on these nodes."""
        return [id for id in self._times.set_aside()
                if self._may_catch_up(id) and self._needing(id, ids)]

    def _needing(self, sick: str, ids: Collection[str]) -> list[str]:
        """Return the nodes among `ids` that cannot stop while this storage is bypassed: those on
        other machines, and one beside it that has the same partitions, unless both stop."""
        if not ids:
            return []
        machines = machine_names(self._announcements.describe_daemons())
        elsewhere = {id for id, machine in machines.items() if machine != machines.get(sick)}
        partners = set()
        if sick not in ids:
            partners = {id for cells in self._tables.newest.rows if sick in cells for id in cells}
        return [id for id in ids if id in elsewhere or id in partners]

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
        needing = set()
        for sick in filter(self._may_catch_up, self._times.set_aside()):
            needing.update(self._needing(sick, storages.keys() - {sick}))
        for sick in suspects:
            needing.update(self._needing(sick, storages.keys() - suspects))
        warned = {peer: id in needing for id, peer in storages.items()
                  if peer.data.settled and peer.knows(AskBeforeStop)}
        for peer, is_needed in warned.items():
            if is_needed != self._warned.get(peer):
                self._node.send(peer, AskBeforeStop(is_needed))
        self._warned = warned
