"""Verification of the address that a storage announces: other storages connect to it.

The primary does not try itself, because a firewall may rightly keep masters away from storages.
"""
from collections.abc import Callable
from math import inf
from typing import Any

from ....cluster.nodes.context import Context
from ....cluster.nodes.node import Node, Peer
from ....protocol import limits
from ....protocol.packets import Error, ProbeStorage
from ...members import Members
from ...storages import Storages

PROBERS = 3                     # storages that verify one address
RETRY = 2.0                     # seconds between probes of an address that is in doubt


class Probe(Context):
    """What one storage has found out about another one; the context of its ProbeStorage."""

    def __init__(self, on_answer: Callable[[], None]) -> None:
        self._on_answer = on_answer
        self.reached = False            # the last conclusive result was a success
        self.failure: str | None = None         # set once failures have lasted
        self.asked = -inf               # time of the last probe
        self.due = 0.0                  # infinite while the answer is awaited
        self._failing_since: float | None = None

    def ask(self, node: Node, prober: Peer, target: Peer) -> None:
        self.asked, self.due = node.now, inf
        node.ask(prober, ProbeStorage(target.id), self)

    def excuse(self, node: Node) -> None:
        """Discard the failures: the target does not answer the primary either."""
        self._failing_since = self.failure = None
        self.asked = node.now

    def answered(self, node: Node, peer: Peer, answer: Any) -> None:
        if answer.failure is None:
            self.reached, self.failure, self._failing_since = True, None, None
            self.due = node.now + limits.PROBE_INTERVAL
        else:
            if self._failing_since is None:
                self._failing_since = self.asked
            if node.now - self._failing_since >= limits.UNREACHABLE_AFTER:
                self.reached, self.failure = False, answer.failure[:limits.MAX_FAILURE]
            self.due = node.now + (RETRY if self.failure else 0)
        self._on_answer()

    def refused(self, node: Node, peer: Peer, error: Error) -> None:
        self.due = node.now


class AddressChecks:
    """Verifies each storage when it joins and every PROBE_INTERVAL, if `enabled`.  `on_result()` is
    called when the first verification of a storage may be complete."""

    def __init__(self, node: Node, members: Members, storages: Storages, enabled: bool,
                 on_result: Callable[[], None]) -> None:
        self._node, self._members, self._storages = node, members, storages
        self.enabled, self._on_result = enabled, on_result
        self._probes: dict[Peer, dict[Peer, Probe]] = {}        # target -> prober -> ...
        self._concluded: set[Peer] = set()

    def is_open(self, target: Peer) -> bool:
        """Return whether the first result for this storage is still missing."""
        return self.enabled and target not in self._concluded

    def failures(self, target: Peer) -> dict[str, str]:
        """Return {id: reason} of the storages that cannot reach this one."""
        return {prober.id: probe.failure for prober, probe in self._probes.get(target, {}).items()
                if probe.failure is not None}

    def has_failed(self, target: Peer) -> bool:
        return bool(self.failures(target)) and not any(
            probe.reached for probe in self._probes[target].values())

    def hasten(self, target: Peer) -> None:
        """Verify this storage again soon: clients cannot reach it."""
        for probe in self._probes.get(target, {}).values():
            if probe.due != inf:
                probe.due = min(probe.due, probe.asked + RETRY)

    def advance(self) -> None:
        """Send the probes that are due, and note which verifications are complete."""
        if not self.enabled:
            return
        node, before = self._node, self._probes
        self._concluded.intersection_update(self._members.storages.values())
        serving = [peer for id, peer in self._members.storages.items()
                   if self._storages.is_ready(id) or peer in self._concluded]
        accepted = [peer for peer in serving if peer.id not in self._members.refused]
        self._probes = {}
        for target in serving:
            known = before.get(target, {})
            probes = self._probes[target] = {
                prober: known.get(prober) or Probe(self._answered)
                for prober in _probers(target, accepted)}
            for prober, probe in probes.items():
                if is_quiet(node, target):
                    probe.excuse(node)
                elif probe.due <= node.now:
                    probe.ask(node, prober, target)
            if _is_conclusive(probes):
                self._concluded.add(target)

    def _answered(self) -> None:
        if any(_is_conclusive(probes) for target, probes in self._probes.items()
               if target not in self._concluded):
            self._on_result()


def _is_conclusive(probes: dict[Peer, Probe]) -> bool:
    return (any(probe.reached for probe in probes.values())
            or all(probe.failure is not None for probe in probes.values()))


def _probers(target: Peer, storages: list[Peer]) -> list[Peer]:
    """Choose storages on other machines if there are any: a loopback address works locally."""
    able = [peer for peer in storages if peer is not target and not peer.silent]
    remote = [peer for peer in able if peer.data.topology != target.data.topology]
    return (remote or able)[:PROBERS]


def is_quiet(node: Node, peer: Peer) -> bool:
    """Return whether a heartbeat of this peer is overdue."""
    return peer.silent or node.now - peer.heard > limits.PING_INTERVAL + 2 * limits.WATCH_INTERVAL
