"""A primary that finds itself slow hands over to a healthier master
(docs/design/slow-machines.md)."""
import logging
from collections.abc import Collection, Mapping

from ....cluster.nodes.node import Node, Peer
from ....cluster.notes.declared import SLOW_PRIMARIES, Handover
from ...leading.hand_over import HandOver
from ...members import Members
from ...notes import Notes
from .delay_probes import DelayProbes
from .delays import HEALTHY, SLOW, Cause, Delays
from .slow_storages import TURNED_OFF, bypasses_slow

DISQUALIFIED = 86400.0          # seconds after a handover in which that master is not chosen again
PAUSE = 600.0                   # seconds before its successor may hand over in turn
RETRY = 60.0                    # seconds before it repeats a handover that has failed
STRANDED_FOR = 5.0              # seconds without applications, after which it hands back

NO_MASTER = 'no other master is known to be healthier'
TOO_SOON = 'the last handover was too recent'


class SlowPrimary:
    """Of one term."""

    def __init__(self, node: Node, members: Members, notes: Notes, probes: DelayProbes,
                 hand_over: HandOver) -> None:
        self._node, self._members, self._notes = node, members, notes
        self._probes, self._hand_over = probes, hand_over
        self._is_suspect = False
        self._is_cut_off = False        # its network is to blame
        self._has_slow_disk = False     # a storage on its machine is bypassed for that
        self._is_acute = False          # it has not just recovered
        self._noted: float | None = None    # when the handover that is about to begin was noted
        self._reached: Collection[str] = ()     # by applications that cannot reach this master …
        self._stranded_at = 0.0                 # … since then
        self.cause: Cause | None = None     # None: this master is not slow
        self.seconds = 0.0              # of its recent delays
        self.obstacle = ''              # why it remains the primary although it is slow

    def is_suspect(self) -> bool:
        """Return whether this master may be the reason why others seem late."""
        return self._is_suspect

    def judge(self, machines: Mapping[str, str]) -> None:
        """Decide whether this master is slow.  `machines` is by node id."""
        now, own = self._node.now, self._probes.own
        remote = self._latest_of_each_machine(machines)
        charges = [delays.charge(now) if delays.cause(now) == Cause.NETWORK else 0.0
                   for delays in remote]
        # With a single other machine, either end of the link may be at fault.
        is_common = len(charges) > 1 and min(charges) >= HEALTHY / 2
        has_begun = is_common and max(charges) >= SLOW and min(charges) >= SLOW / 2
        self._is_cut_off = has_begun or is_common and self._is_cut_off
        self._is_suspect = is_common or own.charge(now) >= HEALTHY
        self._has_slow_disk = self._is_beside_slow_disk(machines)
        self._probes.asks_opinions = self._is_suspect or self._has_slow_disk
        if own.is_slow(now):
            self.cause, self.seconds = Cause.PROCESS, own.recent
            self._is_acute = own.is_acute(now)
        elif self._is_cut_off:
            self.cause, self.seconds = Cause.NETWORK, min(delays.recent for delays in remote)
            self._is_acute = all(delays.is_acute(now) for delays in remote)
        else:
            self.cause = None

    def _is_beside_slow_disk(self, machines: Mapping[str, str]) -> bool:
        """A primary writes to its disk only with a table, so it would be found slow just when
        commits wait for the tables that follow the next failure."""
        now, here = self._node.now, machines.get(self._node.id)
        return here is not None and any(
            machines.get(id) == here and self._probes.of(id).cause(now) == Cause.DISK
            for id in self._probes.bypassed)

    def _latest_of_each_machine(self, machines: Mapping[str, str]) -> list[Delays]:
        """Return the node with the highest charge on each other machine."""
        now, here = self._node.now, machines.get(self._node.id)
        found: dict[str, Delays] = {}
        for id in self._probes.probed():
            machine, delays = machines.get(id, here), self._probes.of(id)
            if machine is None or machine == here or delays.is_busy(now):
                continue
            if machine not in found or delays.charge(now) > found[machine].charge(now):
                found[machine] = delays
        return list(found.values())

    def advance(self, machines: Mapping[str, str]) -> None:
        """Hand over if this master is slow, or was a bad choice, and another would do better."""
        reason = 'applications cannot reach this master'
        successor = self._reachable_master()
        if successor is None:
            reason = 'this master is slow'
            successor = self._healthier_master(machines)
        if successor is None and self._has_slow_disk and not self._why_not_now():
            reason = 'the disk of this machine is slow'
            successor = self._choose(machines)
        if successor is None:
            self._noted = None
        elif self._noted is None:
            self._note()
        elif self._probes.has_reached_storage(self._noted):     # where the successor finds the note
            self._noted = None
            self._node.log('%s: handing over to %s', reason, self._members.describe(successor.id),
                           level=logging.WARNING)
            self._hand_over.give_to(successor)

    def _healthier_master(self, machines: Mapping[str, str]) -> Peer | None:
        if self.cause is None:
            return None
        self.obstacle = self._why_not_now()
        if self.obstacle:
            return None
        successor = self._choose(machines)
        if successor is None:
            self.obstacle = NO_MASTER
        return successor if self._is_acute else None

    def stranded(self, reached: Collection[str]) -> None:
        """Note which masters the applications reach instead of this one, if most of them do."""
        if not self._reached:
            self._stranded_at = self._node.now
        self._reached = reached

    def _reachable_master(self) -> Peer | None:
        """Return the master that should take over from one that a slow primary has chosen in vain.
        Applications talk to the primary alone, so nobody could know before whom they reach."""
        if not self._reached or self._node.now - self._stranded_at < STRANDED_FOR:
            return None
        ages = self._handovers()
        has_had_its_turn = ages.pop(self._node.id, PAUSE) < PAUSE and self._noted is None
        if has_had_its_turn or min(ages.values(), default=PAUSE) >= PAUSE:
            return None
        reached = [peer for peer in self._hand_over.successors() if peer.id in self._reached]
        return min(reached, key=lambda peer: peer.id in ages, default=None)

    def _handovers(self) -> dict[str, float]:
        """Return the seconds since each master last began to hand over, if that still counts.
        Another master's clock may be ahead."""
        ages = {id: abs(self._node.now - time) for id, time in self._notes.read(SLOW_PRIMARIES)}
        return {id: age for id, age in ages.items() if age < DISQUALIFIED}

    def _note(self) -> None:
        node, recent = self._node, self._handovers()
        others = [handover for handover in self._notes.read(SLOW_PRIMARIES)
                  if handover.master in recent and handover.master != node.id]
        self._notes.put(SLOW_PRIMARIES, *others, Handover(node.id, int(node.now)))
        self._noted = node.now

    def _why_not_now(self) -> str:
        if not bypasses_slow(self._notes):
            return TURNED_OFF
        ages = self._handovers()
        own = ages.pop(self._node.id, RETRY)
        is_retry_due = own >= RETRY or self._noted is not None
        return '' if is_retry_due and min(ages.values(), default=PAUSE) >= PAUSE else TOO_SOON

    def _choose(self, machines: Mapping[str, str]) -> Peer | None:
        """Return a master that runs without pauses.  If the network is the cause, it must also be
        on another machine, and get prompt answers from a third one."""
        here, disqualified = machines.get(self._node.id), self._handovers()
        for peer in self._hand_over.successors():
            prompt = self._probes.opinion_of(peer.id)
            if peer.id in disqualified or peer.id not in prompt:
                continue
            there = machines.get(peer.id)
            if self._has_slow_disk and there == here:
                continue
            has_good_link = any(machines.get(id, here) not in (here, there) for id in prompt)
            if self.cause != Cause.NETWORK or there != here and has_good_link:
                return peer
        return None
