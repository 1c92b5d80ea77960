"""What the primary does about slow and flapping nodes (docs/design/slow-machines.md).

    name       each one gets a lasting problem, with the likely cause
    bypass     a storage is excluded, and hidden from clients; it replicates in the background
    return     it must be prompt for a while, longer each time; or at once, if its copies are needed
"""
import logging
from collections.abc import Callable, Collection, Mapping

from ....cluster.monitoring.machines import UNKNOWN, machine_names
from ....cluster.monitoring.problems import joined
from ....cluster.nodes.node import Node, Peer
from ...announcements import Announcements
from ...members import Members
from ...tables import Tables
from .bypass_times import BypassTimes
from .delay_probes import DelayProbes
from .delays import HEALTHY, Cause
from .exclusions import Exclusions
from .slow_primary import SlowPrimary
from .slow_storages import IN_DOUBT, SlowStorages
from .slowness import Slowness, problems_of

REFRESH = 10.0                  # seconds between two announcements that differ only in figures
HEALTHY_NODE = Slowness()


class Bypass:
    """Of one term.  `may_act()` returns whether the cluster runs, without a handover."""

    def __init__(self, node: Node, members: Members, tables: Tables, announcements: Announcements,
                 probes: DelayProbes, exclusions: Exclusions, storages: SlowStorages,
                 primary: SlowPrimary, times: BypassTimes, may_act: Callable[[], bool]) -> None:
        self._node, self._members, self._tables = node, members, tables
        self._announcements, self._probes, self._exclusions = announcements, probes, exclusions
        self._storages, self._primary, self._may_act = storages, primary, may_act
        self._times = times
        self._obstacle = ''             # why the slow storages are not bypassed
        self._announced: dict[str, tuple[Slowness, float]] = {}     # by node id, with the time
        if probes.is_enabled():
            exclusions.inherit(tables.readers())
        for id in exclusions.bypassed():
            probes.of(id).presume_slow(node.now)
        probes.bypassed = announcements.bypassed = frozenset(exclusions.bypassed())
        probes.spared = self._spared()
        probes.begin()

    @property
    def is_enabled(self) -> bool:
        return self._probes.is_enabled()

    def is_unwell(self, storage: Peer) -> bool:
        """Return whether a bypassed storage has just kept a probe waiting, and not by chance."""
        delays, now = self._probes.of(storage.id), self._node.now
        return delays.is_slow(now) and delays.is_acute(now) or self._probes.is_overdue(storage.id)

    def has_recovered(self, storage: Peer) -> bool:
        return not self._probes.of(storage.id).stalls(self._node.now)

    def give_up(self) -> None:
        self._probes.bypassed = self._announcements.bypassed = frozenset()
        self._announcements.awaited = frozenset()
        self._probes.asks_opinions = False
        for id in self._announced:
            self._announcements.set_measured(id, ())

    # -- what is done ---------------------------------------------------------------------------
    def review(self) -> None:
        if not self.is_enabled:
            return
        self._probes.spared = self._spared()
        self._storages.note_usual_delays()
        machines = self._machines()
        # First, because no storage is blamed while the primary suspects itself.
        self._primary.judge(machines)
        self._end_if_needed()
        newcomers = self._begin(machines)
        # The notes leave before the table that outdates the newcomers, and are synced with it.
        self.exclusions_changed()
        self._times.advance(self._exclusions.bypassed(), self._storages.stalling())
        self._announcements.set_awaited(self._awaited())
        self._report(machines)
        # Last, because a handover or the loss of a storage may end the term.
        if self._may_act() and not self._tables.pending:
            self._primary.advance(machines)
        for peer in newcomers:
            if self._may_act():
                # As if it had failed: nobody waits for it again, and its votes and locks end.
                self._probes.interrupt(peer)
                self._node.part(peer, 'it is bypassed, and will reconnect')

    def stranded(self, reached: Collection[str]) -> None:
        """Note that most applications reach these masters, and not this one; nothing: they do."""
        self._primary.stranded(reached)

    def _machines(self) -> Mapping[str, str]:
        """Return the machine of each daemon; nothing while all are prompt, as nearly always."""
        now = self._node.now
        if any(delays.charge(now) >= HEALTHY / 2 or delays.is_flapping(now)
               for delays in (self._probes.own, *self._probes.others.values())):
            return machine_names(self._announcements.describe_daemons())
        return {}

    def _spared(self) -> Collection[str]:
        """Return the storages whose disk is not probed, since nothing depends on the verdict."""
        if self._storages.is_allowed():
            return ()
        table = self._tables.newest
        return set(table.storages()).difference(table.out_of_date)

    def _end_if_needed(self) -> None:
        ids = self._exclusions.bypassed()
        if ids and self._may_act() and (why := self._storages.why_not_continue(ids)):
            for id in ids:
                self._node.log('%s is no longer bypassed: %s', self._members.describe(id), why,
                               level=logging.WARNING)
                self._exclusions.release(id)

    def _begin(self, machines: Mapping[str, str]) -> list[Peer]:
        """Exclude the slow storages if that is allowed, and return the connected ones."""
        ids = [id for id in self._storages.stalling() if self._exclusions.held(id) is None]
        if not ids or self._tables.pending or not self._may_act():
            return []
        self._obstacle = self._storages.why_not_begin(
            [*ids, *self._exclusions.bypassed()], machines)
        if not self._obstacle and self._primary.is_suspect():
            self._obstacle = IN_DOUBT
        if self._obstacle or not all(self._probes.of(id).is_acute(self._node.now) for id in ids):
            return []
        for id in ids:
            self._node.log('bypassing %s, which keeps commits waiting', self._members.describe(id),
                           level=logging.WARNING)
            self._exclusions.hold(id, is_bypass=True)
            self._probes.of(id).presume_slow(self._node.now)
        return [self._members.storages[id] for id in ids if id in self._members.storages]

    def _awaited(self) -> frozenset[str]:
        """Return the slow storages that must catch up.  They never would if clients, as usual, left
        them out of each commit for which they are late."""
        if not self._obstacle:
            return frozenset()
        ids = set(self._tables.newest.out_of_date)
        if not self._storages.is_allowed():
            # It would hang again in the commit that waits for it, and still not catch up.
            ids = {id for id in ids if not self._probes.of(id).keeps_hanging(self._node.now)}
        return frozenset(id for id in ids
                         if self._probes.of(id).is_slow(self._node.now)
                         and self._exclusions.held(id) is None)

    def exclusions_changed(self) -> None:
        """Hide the bypassed storages from clients, and show those that may return."""
        before, after = self._announcements.bypassed, frozenset(self._exclusions.bypassed())
        self._probes.bypassed = self._announcements.bypassed = after
        self._exclusions.save()
        for id in sorted(before - after):
            self._announcements.bypass_ended(id)

    # -- what is said ---------------------------------------------------------------------------
    def _report(self, machines: Mapping[str, str]) -> None:
        found = {id: self._slowness_of(id) for id in self._probes.others}
        found[self._node.id] = self._own_slowness()
        for id in sorted({*found, *self._announced}):
            self._announce(id, found.get(id, HEALTHY_NODE), machines.get(id, UNKNOWN))

    def _own_slowness(self) -> Slowness:
        primary = self._primary
        if primary.cause is None:
            return HEALTHY_NODE
        consequence = primary.obstacle and 'It remains the primary, because ' + primary.obstacle
        return Slowness(primary.cause, primary.seconds, consequence=consequence)

    def _slowness_of(self, id: str) -> Slowness:
        delays, now = self._probes.of(id), self._node.now
        exclusion = self._exclusions.held(id)
        found = Slowness(losses=delays.losses() if delays.is_flapping(now) else 0)
        if exclusion is not None and exclusion.is_bypass:
            found = found._replace(bypassed_for=exclusion.quiet, aside=self._times.total(id))
        if not delays.stalls(now) or not delays.recent:     # or only the last primary has seen it
            return found
        cause = delays.cause(now)
        if found == HEALTHY_NODE and cause == self._primary.cause == Cause.NETWORK:
            return found                # the primary's own network explains it
        if self._obstacle and exclusion is None and id in self._tables.newest.storages():
            found = found._replace(consequence='It is not bypassed, because ' + self._obstacle)
        return found._replace(cause=cause, seconds=delays.recent, usual=delays.usual)

    def _announce(self, id: str, slowness: Slowness, machine: str) -> None:
        node = self._node
        before, when = self._announced.get(id, (HEALTHY_NODE, 0.0))
        is_news = slowness.differs_from(before)
        is_outdated = slowness.consequence != before.consequence or (
            slowness != before and node.now - when >= REFRESH)
        if not (is_news or is_outdated):
            return
        self._announced[id] = slowness, node.now
        problems = problems_of(slowness, machine)
        self._announcements.set_measured(id, problems)
        if not problems:
            del self._announced[id]
            node.log('%s is no longer slow', self._members.describe(id))
        elif is_news:
            node.log('%s: %s', self._members.describe(id), joined(problems), level=logging.WARNING)
