"""Which copy of each partition a client prefers to read (docs/design/reads.md)."""
from collections.abc import Mapping, Sequence

from ...cluster.balancing.topology import common_levels

Copies = tuple[str, ...]        # ids of storages
Nearness = tuple[bool, bool, int]       # higher is nearer

FAR: Nearness = False, False, 0
STEP, PRIME = 7919, 65537       # for arbitrary but reproducible choices
SLACK = 2                       # partitions


def nearness(local: bool, ours: str, theirs: str) -> Nearness:
    """Return how near a storage is, from the client's topology and its own."""
    if not ours:
        return local, False, 0
    return local, ours == theirs, common_levels(ours, theirs)


def preferences(readable: Sequence[Copies], near: Mapping[str, Nearness],
                turn: int) -> Sequence[Copies]:
    """Return the copies of each partition, in the order in which to try them.

    The nearest come first, and among these the partitions are shared out as evenly as possible.
    Clients with different `turn`s share them out differently."""
    count = len(readable)
    if max(map(len, readable)) < 2:
        return readable
    reads: dict[str, list[int]] = {id: [] for id in set().union(*readable)}
    differ = len({near.get(id, FAR) for id in reads}) > 1
    kinds = {ids: _by_nearness(ids, near) if differ else (ids, ()) for ids in set(readable)}
    nearest = [kinds[ids][0] for ids in readable]
    # Deal the partitions out by turns, passing over storages that are well ahead.  Those that are
    # dealt first and last are the likeliest to move, so each client starts somewhere else.
    start = turn * STEP % count
    for partition in *range(start, count), *range(start):
        ids = nearest[partition]
        if ids:
            # Successive clients take a partition's copies in turn, each round in another pattern.
            pattern = ((turn // len(ids) * (partition + STEP)) ** 2) % PRIME
            best = reads[ids[(turn + partition + pattern) % len(ids)]]
            for id in ids:
                if len(reads[id]) + SLACK < len(best):
                    best = reads[id]
            best.append(partition)
    _even_out(reads, nearest)
    order = list(readable)
    for id, partitions in reads.items():
        for partition in partitions:
            ids, farther = kinds[readable[partition]]
            first = ids.index(id)
            order[partition] = ids[first:] + ids[:first] + farther
    return order


def _by_nearness(ids: Copies, near: Mapping[str, Nearness]) -> tuple[Copies, Copies]:
    """Return the nearest copies, and the others by increasing distance."""
    ranks = {id: near.get(id, FAR) for id in ids}
    ranked = tuple(sorted(ids, key=ranks.__getitem__, reverse=True))
    equal = list(ranks.values()).count(ranks[ranked[0]]) if ids else 0
    return ranked[:equal], ranked[equal:]


def _even_out(reads: dict[str, list[int]], nearest: Sequence[Copies]) -> None:
    """Move partitions from the busiest storages to others, directly or along a chain."""
    unsettled = dict(sorted(reads.items()))     # not in the order of a set: runs are reproducible
    while unsettled:
        loads = list(map(len, unsettled.values()))
        most = max(loads)
        if most - min(loads) < 2:
            return
        found = [list(unsettled)[loads.index(most)]]
        came: dict[str, tuple[str, int] | None] = {found[0]: None}
        for id in found:                # breadth first
            if len(reads[id]) < most - 1:
                while step := came[id]:
                    source, partition = step
                    reads[source].remove(partition)
                    reads[id].append(partition)
                    id = source
                break
            for partition in reads[id]:
                for other in nearest[partition]:
                    if other not in came and other in unsettled:
                        came[other] = id, partition
                        found.append(other)
        else:
            for id in found:            # none of these can pass a partition on
                del unsettled[id]
