"""A master times the answers of the storages and of its peer masters, and its own pauses
(docs/design/slow-machines.md).

The primary does so all the time, and another master while the primary asks for its opinion.  Each
node has at most one probe to answer.  A probe needs no lock and no data, so its delay is the one
that every caller of that node has.
"""
from collections.abc import Callable, Collection
from math import inf

from ....cluster.monitoring.activity import since
from ....cluster.nodes.context import Context
from ....cluster.nodes.node import Node, Peer
from ....protocol import limits
from ....protocol.packets import Error, MeasureDelay
from ....protocol.types import MAX_ID, ClusterState, NodeKind
from ...members import Members
from .delays import HEALTHY, Delays, Excuses

DELAYS = 'delays'               # timer
HURRIED_FOR = 2.0               # seconds after a late answer in which probes follow each other
OPINION_AFTER = 4.0             # seconds of probing before a node counts as prompt
SLOW_SYNC = 2                   # allowances: a commit that takes longer has the disk probed
CONFIRMED = 2.5                 # a charge above which the disk of a slow storage is left alone


class Probing(Context):
    """The probes on one connection, and their context."""

    def __init__(self, probes: 'DelayProbes', peer: Peer, now: float) -> None:
        self._probes = probes
        self.peer = peer
        self.began = now
        self.is_leaving = False         # the end of this connection is planned
        self.asked: float | None = None     # when the pending probe was sent
        self.answered_probe = -inf      # when the last answered one was sent
        self.paused_before = 0.0        # this master's own pauses until it sent that
        self.syncs = False              # the pending probe waits for the disk
        self.next_probe = 0.0
        self.next_sync = 0.0
        self.doubts_disk = False
        self.locks = sum(peer.data.locks.counts) if peer.kind == NodeKind.STORAGE else 0
        self.lock_seconds = peer.data.locks.seconds if peer.kind == NodeKind.STORAGE else 0.0
        self.prompt: tuple[str, ...] = ()   # the opinion of a peer master

    def answered(self, node: Node, peer: Peer, answer: MeasureDelay.Answer) -> None:
        self._probes.answered(self, answer)

    def refused(self, node: Node, peer: Peer, error: Error) -> None:
        self.asked = None

    def lost(self, node: Node, peer: Peer) -> None:
        pass


class DelayProbes:
    """Outlasts the terms, and does nothing unless `is_enabled()`."""

    def __init__(self, node: Node, members: Members, is_enabled: Callable[[], bool]) -> None:
        self._node, self._members, self.is_enabled = node, members, is_enabled
        self.own = Delays()
        self.others: dict[str, Delays] = {}     # by node id
        self.bypassed: Collection[str] = ()     # ids of the storages that get no commits
        self.asks_opinions = False              # of the peer masters
        self.spared: Collection[str] = ()       # ids of the storages whose probes must not sync
        self._probing: dict[str, Probing] = {}  # by node id
        self._reports: dict[str, MeasureDelay.Answer] = {}      # the last one of each node
        self._machines: dict[str, str] = {}     # likewise
        self._asked_until = -inf                # by the primary, for an opinion
        self._due: float | None = None          # of the timer
        self._paused = 0.0                      # seconds by which that has come late
        self._computed = 0.0                    # CPU time when it was set

    def of(self, id: str) -> Delays:
        if id == self._node.id:
            return self.own
        if id not in self.others:
            self.others[id] = Delays()
        return self.others[id]

    # -- this master ----------------------------------------------------------------------------
    def begin(self) -> None:
        """Probe for as long as this master serves, or is asked for its opinion."""
        if self._due is None and self.is_enabled():
            self._set_timer(self._node.now)

    def report(self, is_suspect: bool) -> MeasureDelay.Answer:
        """Answer the probe of another master."""
        if self._node.phase != ClusterState.RUNNING:
            # As a follower, it does not see who returns, and must not hold their absence against
            # them in a later term.
            for delays in self.others.values():
                delays.connected(self._node.now)
        if is_suspect:
            self._asked_until = self._node.now + limits.SUSPECTED_FOR
            self.begin()
        prompt = [id for id in self._probing if self.is_prompt(id)]
        if prompt and self.own.charge(self._node.now) < HEALTHY / 2:
            prompt.append(self._node.id)
        return MeasureDelay.Answer(
            int(self._processor() * 1e6) & MAX_ID, 0, int(self._pauses() * 1e6) & MAX_ID, 0, False,
            tuple(prompt[-limits.MAX_NODES:]))

    def _processor(self) -> float:
        meter = self._node.meter
        return 0.0 if meter is None else float(meter.own_processor())

    def _pauses(self) -> float:
        """Return the seconds for which this master has not run, including a pause that has only
        just ended: answers are read before the timer comes."""
        late = 0.0 if self._due is None else self._node.now - self._due
        return self._paused + (late if late > limits.DELAY_INTERVAL_SHORT else 0.0)

    def _set_timer(self, at: float) -> None:
        self._due, self._computed = at, self._processor()
        self._node.set_timer(DELAYS, self._due, self._timer)

    def _timer(self, node: Node) -> None:
        late = self._pauses() - self._paused
        self._paused += late
        self.own.round_trip = 0.0
        self.own.answered(node.now, late, Excuses(self._processor() - self._computed, paused=late))
        self._due = None
        if node.phase != ClusterState.RUNNING and node.now > self._asked_until:
            self._probing.clear()
            return
        self._follow_members()
        is_hurried = self._is_hurried(self.own)
        for probing in self._probing.values():
            delays = self.of(probing.peer.id)
            self._read_locks(probing, delays)
            if probing.asked is None and node.now >= probing.next_probe:
                self._ask(probing, delays)
            is_hurried = is_hurried or self._is_hurried(delays)
        if is_hurried:
            self._set_timer(node.now + limits.DELAY_INTERVAL_SHORT)
        else:
            self._set_timer(node.next_tick(limits.DELAY_INTERVAL))

    def _is_hurried(self, delays: Delays) -> bool:
        """Excused answers count too.  If only some of the delays were measured, the credit for one
        upload would excuse a sick disk for several times as long as it is worth."""
        return self._node.now - max(delays.last_late, delays.last_excused) < HURRIED_FOR

    # -- the others -----------------------------------------------------------------------------
    def _follow_members(self) -> None:
        reached, now = self._members.reached(), self._node.now
        self._probing = {id: probing for id, probing in self._probing.items()
                         if reached.get(id) is probing.peer}
        for id, peer in reached.items():
            if id not in self._probing and id == peer.id:
                self._probing[id] = Probing(self, peer, now)
                machine = peer.data.topology if peer.kind == NodeKind.STORAGE else (
                    peer.data.address[0])
                if self._machines.get(id, machine) != machine:
                    self.others.pop(id, None)       # its new machine may be farther away
                self._machines[id] = machine
                self.of(id).connected(now)
        for id in self.others.keys() - reached.keys() - self._members.known.keys():
            del self.others[id]
            self._reports.pop(id, None)
            self._machines.pop(id, None)

    def _read_locks(self, probing: Probing, delays: Delays) -> None:
        """Learn from the commits since the last call.  A slow one may only have been large, so it
        is not charged: it has the disk probed."""
        if probing.peer.kind != NodeKind.STORAGE:
            return
        locks, now = probing.peer.data.locks, self._node.now
        count = sum(locks.counts)
        if count > probing.locks:
            self._synced(probing, delays,
                         (locks.seconds - probing.lock_seconds) / (count - probing.locks))
            # While commits keep the disk busy, a plain probe waits for it as well.
            probing.next_sync = max(probing.next_sync, now + limits.DELAY_INTERVAL_SHORT)
        probing.locks, probing.lock_seconds = count, locks.seconds

    def _synced(self, probing: Probing, delays: Delays, seconds: float) -> None:
        delays.committed(self._node.now, seconds)
        probing.doubts_disk = seconds > SLOW_SYNC * delays.allowance(self._node.now)

    def _wants_sync(self, probing: Probing, delays: Delays) -> bool:
        """Return whether the next probe should wait for the disk.  That delays commits if the disk
        is slow, so it is done only while the verdict depends on it."""
        peer, now = probing.peer, self._node.now
        if peer.kind != NodeKind.STORAGE or self._node.phase != ClusterState.RUNNING:
            return False
        is_full = peer.data.disk is not None and peer.data.disk.full
        if peer.id in self.spared or not peer.data.settled or is_full or now < probing.next_sync:
            return False
        if delays.is_slow(now):
            # Clients leave out one that keeps hanging, so only a probe shows that it writes again.
            return delays.charge(now) < CONFIRMED or delays.keeps_hanging(now)
        return probing.doubts_disk or delays.usual is None or peer.id in self.bypassed

    def _ask(self, probing: Probing, delays: Delays) -> None:
        node, peer = self._node, probing.peer
        is_suspect = delays.is_suspect(node.now) or probing.doubts_disk
        if peer.kind == NodeKind.MASTER:
            # Masters that follow must not keep each other probing.
            is_suspect = node.phase == ClusterState.RUNNING and (is_suspect or self.asks_opinions)
        probing.asked, probing.paused_before = node.now, self._paused
        probing.syncs = self._wants_sync(probing, delays)
        node.ask(peer, MeasureDelay(probing.syncs, is_suspect), probing)

    def _waited(self, probing: Probing) -> float:
        """Return for how long the pending probe has waited while this master was running."""
        if probing.asked is None:
            return 0.0
        own = self._pauses() - probing.paused_before
        return max(0.0, self._node.now - probing.asked - own)

    def answered(self, probing: Probing, answer: MeasureDelay.Answer) -> None:
        id, now = probing.peer.id, self._node.now
        asked, seconds = probing.asked, self._waited(probing)
        probing.asked = None
        if asked is None or self._probing.get(id) is not probing:
            return
        delays = self.of(id)
        delays.answered(now, seconds, self._excuses(id, answer))
        probing.answered_probe, probing.prompt = asked, answer.prompt
        if probing.syncs:
            self._synced(probing, delays, seconds)
            probing.next_sync = now + max(seconds, limits.DELAY_INTERVAL / 2)
        if not self._is_hurried(delays):
            tick = self._node.next_tick(limits.DELAY_INTERVAL, asked + limits.DELAY_INTERVAL_SHORT)
            probing.next_probe = tick - limits.DELAY_INTERVAL_SHORT
        elif self._due is not None and self._due > now + limits.DELAY_INTERVAL_SHORT:
            self._set_timer(now + limits.DELAY_INTERVAL_SHORT)

    def _excuses(self, id: str, answer: MeasureDelay.Answer) -> Excuses:
        before, self._reports[id] = self._reports.get(id, answer), answer
        computed = since(before.computed, answer.computed) / 1e6
        paused = since(before.paused, answer.paused) / 1e6
        on_disk = since(before.on_disk, answer.on_disk) / 1e6
        if id in self.bypassed:
            # It is always catching up, and must be prompt all the same before it returns.
            return Excuses(computed, 0.0, paused, on_disk, is_on_probation=True)
        worked = since(before.worked, answer.worked) / 1e6
        return Excuses(computed, worked, paused, on_disk, answer.is_busy)

    def interrupt(self, peer: Peer) -> None:
        """Note that this master is about to close the connection, to bypass the storage."""
        self._probing.pop(peer.id, None)
        self.of(peer.id).interrupted(self._node.now)

    def expect_loss(self, peer: Peer) -> None:
        """Note that this storage is about to exit on purpose."""
        probing = self._probing.get(peer.id)
        if probing is not None and probing.peer is peer:
            probing.is_leaving = True

    def lost(self, peer: Peer, counts: bool) -> None:
        """Stop probing.  Unless the loss `counts`, the node is presumed to stay connected."""
        probing = self._probing.get(peer.id)
        if probing is None or probing.peer is not peer:
            return
        del self._probing[peer.id]
        if counts:
            self.of(peer.id).lost(self._node.now, self._waited(probing), probing.is_leaving)

    # -- what is known --------------------------------------------------------------------------
    def probed(self) -> Collection[str]:
        """Return the ids of the connected nodes that can be probed."""
        return self._probing.keys()

    def is_overdue(self, id: str) -> bool:
        """Return whether this node keeps a probe waiting right now."""
        probing = self._probing.get(id)
        return probing is not None and (
            self._waited(probing) > self.of(id).allowance(self._node.now) + limits.DELAY_INTERVAL)

    def is_prompt(self, id: str) -> bool:
        """Return whether this node has been probed for a while, with hardly any delay."""
        probing, now = self._probing.get(id), self._node.now
        if probing is None or probing.answered_probe - probing.began < OPINION_AFTER:
            return False
        return self.of(id).charge(now) < HEALTHY / 2 and not self.is_overdue(id)

    def opinion_of(self, id: str) -> Collection[str]:
        """Return the ids of the nodes that this peer master finds prompt."""
        return self._probing[id].prompt if id in self._probing else ()

    def has_reached_storage(self, time: float) -> bool:
        """Return whether a storage has received all that was sent to it until then."""
        return any(probing.peer.kind == NodeKind.STORAGE and probing.answered_probe > time
                   for probing in self._probing.values())
