"""Storages remove what was truncated, or left out by a forced start, before they serve
(serving/truncation.py)."""
from collections.abc import Callable, Iterable
from typing import Any

from ...cluster.node import Node, Peer
from ...cluster.timelines import as_of_now, binding, is_removed, missed
from ...protocol.packets import RemoveAbove
from ...protocol.types import Cut
from ..round import Round
from ..tables import Tables


def removal(cuts: tuple[Cut, ...], peer: Peer) -> RemoveAbove | None:
    """Return the request that brings this storage to the current timeline, or None."""
    span = missed(cuts, peer.data.grant.history)
    return RemoveAbove(cuts[-1].history, *span) if span else None


def remove(node: Node, tables: Tables, answers: dict[Peer, Any],
           then: Callable[[dict[Peer, Any]], None]) -> None:
    """Truncate the storages that gave these `answers` to Settle, and call `then` with the updated
    answers."""
    questions = {peer: removal(tables.in_force.cuts, peer) for peer in answers}
    Round(node, tables, {peer: packet for peer, packet in questions.items() if packet},
          lambda removed: then({**answers, **removed}))


def there(cuts: tuple[Cut, ...], history: bytes, tids: Iterable[int]) -> list[int]:
    """Map tids to the current timeline, omitting those that were removed."""
    now, kept = [as_of_now(cuts, history, tid) for tid in tids], binding(cuts)
    return [tid for tid in now if not is_removed(kept, tid)]
