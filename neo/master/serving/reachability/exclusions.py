"""Storages that the cluster does without although they run, and when they may return."""
from collections.abc import Callable, Collection
from dataclasses import dataclass
from typing import Any

from ....cluster.nodes.node import Node, Peer
from ....cluster.notes.declared import BYPASSED, Bypassed
from ....protocol import limits
from ...members import Members
from ...notes import Notes
from ...storages import Storages


@dataclass
class Exclusion:
    """What is remembered of a storage that was excluded in this term."""
    address: Any
    machine: str
    quiet: float                # seconds for which it must be well again
    seen: float                 # when it was last unwell, or away
    is_bypass: bool             # it is slow; otherwise, applications cannot reach it
    held: bool = True
    is_cut_short: bool = False  # it was released because it was needed, not because it was well


class Exclusions:
    """Of one term.  Bypasses are noted for the next primary."""

    def __init__(self, node: Node, members: Members, storages: Storages, notes: Notes) -> None:
        self._node, self._members, self._storages, self._notes = node, members, storages, notes
        self._all: dict[str, Exclusion] = {}

    def inherit(self, readers: Collection[str]) -> None:
        """Continue the bypasses of the previous primary, except of these readable storages."""
        for id, quiet in self._notes.read(BYPASSED):
            if self._storages.belongs(id) and id not in readers:
                self._add(id, min(quiet, limits.REACHABLE_FOR_MAX), is_bypass=True)

    def _add(self, id: str, quiet: float, is_bypass: bool) -> None:
        peer = self._members.storages.get(id)
        address = self._members.known[id].address if peer is None else peer.data.address
        self._all[id] = Exclusion(address, self._members.machine_of(id), quiet, self._node.now,
                                  is_bypass)

    def _has_moved(self, peer: Peer, exclusion: Exclusion) -> bool:
        """Another port may be reachable, but only another machine has another disk."""
        if exclusion.is_bypass:
            return bool(peer.data.topology != exclusion.machine)
        return bool(peer.data.address != exclusion.address)

    def held(self, id: str) -> Exclusion | None:
        exclusion = self._all.get(id)
        return exclusion if exclusion is not None and exclusion.held else None

    def are_any_held(self) -> bool:
        return any(exclusion.held for exclusion in self._all.values())

    def is_bypassed(self, id: str) -> bool:
        exclusion = self.held(id)
        return exclusion is not None and exclusion.is_bypass

    def bypassed(self) -> list[str]:
        return list(filter(self.is_bypassed, self._all))

    def hold(self, id: str, is_bypass: bool = False) -> None:
        """Exclude a storage, for twice as long as the last time if it has just relapsed."""
        now, before = self._node.now, self._all.get(id)
        if before is not None and before.held:
            return
        quiet = limits.REACHABLE_FOR
        if before is not None and now - before.seen < 2 * limits.REACHABLE_FOR_MAX:
            factor = 1 if before.is_cut_short else 2
            quiet = min(factor * before.quiet, limits.REACHABLE_FOR_MAX)
        self._add(id, quiet, is_bypass)

    def release(self, id: str) -> None:
        self._all[id].held = False
        self._all[id].is_cut_short = True

    def release_recovered(self, is_unwell: Callable[[Peer, Exclusion], bool],
                          is_ready: Callable[[Peer, Exclusion], bool]) -> None:
        """Release each storage that `is_ready`, and has not been unwell for long enough."""
        now = self._node.now
        for id, exclusion in list(self._all.items()):
            peer = self._members.storages.get(id)
            if not self._storages.belongs(id) and peer is None or (
                    peer is not None and self._has_moved(peer, exclusion)):
                del self._all[id]
            elif not exclusion.held:
                continue
            elif peer is None or is_unwell(peer, exclusion):
                exclusion.seen = now
            elif now - exclusion.seen >= exclusion.quiet and is_ready(peer, exclusion):
                exclusion.held = False

    def save(self) -> None:
        self._notes.put(BYPASSED, *[Bypassed(id, int(self._all[id].quiet))
                                    for id in self.bypassed()])
