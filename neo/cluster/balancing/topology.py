"""Failure domains.  A storage's label names its machine, after any larger domains: `zone/machine`
(docs/design/copies.md)."""
from collections import Counter
from collections.abc import Iterable, Mapping
from functools import lru_cache

SEPARATOR = '/'
DEFAULT_COPIES = 3
Domain = tuple[str, ...]        # the leading levels of a label


@lru_cache(maxsize=4096)
def levels(label: str) -> Domain:
    return tuple(label.split(SEPARATOR))


def zone(label: str) -> str:
    """Return the largest domain of a storage.  A machine without levels is a zone of its own."""
    return levels(label)[0]


def has_zones(labels: Iterable[str]) -> bool:
    return any(SEPARATOR in label for label in labels)


def default_replicas(labels: Iterable[str]) -> int:
    """Return the number of replicas for storages with these labels, unless an operator has chosen
    it: a copy on each machine, up to three."""
    machines = len(set(labels))
    return max(0, min(machines, DEFAULT_COPIES) - 1)


def common_levels(label: str, other: str) -> int:
    """Return how many leading levels two labels share."""
    pairs = list(zip(levels(label), levels(other)))
    return next((count for count, (one, two) in enumerate(pairs) if one != two), len(pairs))


def crowding(label: str, others: Iterable[str]) -> tuple[int, int, int]:
    """Return how many of the other copies share this machine, how many share its zone, and the sum
    of the shared levels.  Lower is safer."""
    shared = [(label == other, common_levels(label, other)) for other in others]
    return (sum(same for same, _ in shared), sum(count > 0 for _, count in shared),
            sum(count for _, count in shared))


def spread(homes: Mapping[str, str], copies: int) -> list[tuple[dict[str, Domain], int]]:
    """Return, for each level from the machines up, the domain of each storage, and how many copies
    of a partition one domain may hold: the fewest that leave room for all `copies`."""
    found: list[tuple[dict[str, Domain], int]] = []
    room: Mapping[Domain, int] = Counter(map(levels, homes.values()))
    for depth in range(max(map(len, room), default=0), 0, -1):
        joined: Counter[Domain] = Counter()
        for domain, count in room.items():
            joined[domain[:depth]] += count
        limit = next((limit for limit in range(1, copies)
                      if sum(min(limit, count) for count in joined.values()) >= copies), copies)
        room = {domain: min(limit, count) for domain, count in joined.items()}
        found.append(({id: levels(label)[:depth] for id, label in homes.items()}, limit))
    return found
