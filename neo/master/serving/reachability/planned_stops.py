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
        self._warned: dict[Peer, bool] = {}         # the last AskBeforeStop of each storage

    def work_beside(self, ids: Collection[str]) -> str:
        """Describe planned work on a machine other than that of these storages, or return ''."""
        table = self._tables.newest
        work = {window.node: '%s is in maintenance' for window in table.maintenance}
        work |= {id: '%s is being drained' for id in table.leaving if table.rows_of(id)}
        work |= {id: '%s is about to stop' for id in self._stopping()}
        if not work:
            return ''
        machines = machine_names(self._announcements.describe_daemons())
        sick = {machines.get(id, id) for id in ids}
        for id, text in work.items():
            if id in machines and machines[id] not in sick:
                return text % id
        return ''

    def bypassed_beside(self, ids: Collection[str]) -> list[str]:
        """Return the storages that have to catch up because of work on these nodes."""
        machines = machine_names(self._announcements.describe_daemons())
        return [id for id in self._times.set_aside()
                if any(machines.get(other) != machines.get(id) for other in ids)]

    def _stopping(self) -> list[str]:
        return [id for id, until in self._expected.items() if self._node.now < until]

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

    def _may_catch_up(self, id: str) -> bool:
        """Return whether it is connected, or was just now: a sick storage often reconnects."""
        if id in self._members.storages:
            return True
        heard: float = self._members.last_heard.get(id, self._began)
        return bool(self._node.now - heard < RETURNS_WITHIN)

    def warn_storages(self, suspects: Collection[str]) -> None:
        """Notify each storage whether to ask before it stops.  `suspects` may soon be bypassed:
        a warning that came only with the bypass could cross a stop on its way."""
        set_aside = self._times.set_aside()
        machine_of = self._members.machine_of
        warned = {}
        for id, peer in self._members.storages.items():
            if not (peer.data.settled and peer.knows(AskBeforeStop)):
                continue
            unwell = set_aside if id in suspects else [*set_aside, *suspects]
            warned[peer] = any(machine_of(other) != machine_of(id) for other in unwell)
            if warned[peer] != self._warned.get(peer):
                self._node.send(peer, AskBeforeStop(warned[peer]))
        self._warned = warned
