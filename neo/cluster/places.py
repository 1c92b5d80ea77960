"""Fairness at the connection limit: a host with many connections yields one to another host."""
from __future__ import annotations

from collections import Counter
from collections.abc import Iterable
from typing import TYPE_CHECKING

if TYPE_CHECKING:
    from .node import Node, Peer


def make_room(node: Node, peers: Iterable[Peer], newcomer: Peer) -> bool:
    """Close the newest connection of the host that has the most `peers`.  Return False instead if
    the newcomer's host would then have more than that host."""
    there = list(peers)
    counts = Counter([peer.host for peer in there])
    host, count = counts.most_common(1)[0]
    if count <= counts[newcomer.host] + 1:
        return False
    last = next(peer for peer in reversed(there) if peer.host == host)
    node.drop(last, 'the connection limit is reached, and its host has %d connections' % count)
    return True
