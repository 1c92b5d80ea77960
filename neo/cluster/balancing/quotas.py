"""How many partitions each storage should hold: in proportion to its disk, as far as the failure
domains allow (docs/design/copies.md)."""
from collections import Counter
from collections.abc import Collection, Mapping, Sequence
from fractions import Fraction
from math import floor
from statistics import median_low

from ..ids import node_order
from .topology import Domain

SIMILAR = Fraction(11, 10)      # disks that differ by less count as equal

Sizes = Mapping[str, int | None]        # bytes of each storage's disk; None or absent: unknown
Limit = tuple[Collection[str], int]     # some storages, and the most cells that they may hold


def weights(storages: Collection[str], sizes: Sizes | None) -> dict[str, Fraction]:
    """Return each storage's disk size, relative to the median, which an unknown disk gets too."""
    known = {id: size for id in storages if (size := (sizes or {}).get(id))}
    rounded: dict[int, int] = {}
    smallest = 0                        # of the current group of similar disks
    for size in sorted(known.values()):
        smallest = rounded[size] = smallest if size < smallest * SIMILAR else size
    median = median_low([rounded[size] for size in known.values()] or [1])
    return {id: Fraction(rounded[known[id]] if id in known else median, median) for id in storages}


def quotas(weights: Mapping[str, Fraction], spread: Sequence[tuple[Mapping[str, Domain], int]],
           partitions: int, copies: int, held: Counter[str]) -> dict[str, int]:
    """Return the number of partitions for each storage.  `spread` is as `topology.spread` returns
    it.  A share is rounded up for the storages that have `held` the most beyond it."""
    limits: list[Limit] = [((id,), partitions) for id in weights]
    for domains, limit in spread:
        members: dict[Domain, list[str]] = {}
        for id, domain in domains.items():
            members.setdefault(domain, []).append(id)
        limits += [(ids, limit * partitions) for ids in members.values() if len(ids) > limit]
    shares = _shares(weights, limits, partitions * copies)
    quota = {id: floor(share) for id, share in shares.items()}
    left = partitions * copies - sum(quota.values())
    for id in sorted([id for id in shares if shares[id] > quota[id]], key=lambda id: (
            quota[id] - held[id], quota[id] - shares[id], node_order(id))):
        if left and all(sum(map(quota.__getitem__, ids)) < most
                        for ids, most in limits if id in ids):
            quota[id] += 1
            left -= 1
    return quota


def _shares(weights: Mapping[str, Fraction], limits: Sequence[Limit],
            total: int) -> dict[str, Fraction]:
    """Divide `total` by weight.  Storages that reach a limit stop there, and the others share the
    rest."""
    shares: dict[str, Fraction] = {}
    while len(shares) < len(weights):
        reached = []                    # for each limit: at how many cells per weight, and by whom
        for ids, most in [(weights.keys(), total), *limits]:
            if growing := [id for id in ids if id not in shares]:
                room = most - sum(shares[id] for id in ids if id in shares)
                reached.append((room / sum((weights[id] for id in growing), Fraction()), growing))
        level, growing = min(reached, key=lambda pair: pair[0])
        shares |= {id: level * weights[id] for id in growing}
    return shares
