"""All places are taken: a host that has very many gives one to another host."""
from collections import Counter
from collections.abc import Iterable
from typing import Any


def make_room(node: Any, peers: Iterable[Any], newcomer: Any) -> bool:
    """Close the last one of the host that has most of these Peers.  False: the newcomer would take
    as much from that host as it leaves there."""
    there = list(peers)
    counts = Counter([peer.host for peer in there])
    host, count = counts.most_common(1)[0]
    if count <= counts[newcomer.host] + 1:
        return False
    last = next(peer for peer in reversed(there) if peer.host == host)
    node.drop(last, 'the connection limit is reached, and its host has %d connections' % count)
    return True
