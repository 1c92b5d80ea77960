"""A set of partitions as the numbers of a note."""
from collections.abc import Iterable, Sequence

BITS = 62                       # partitions in one number


def bitmap(subset: Iterable[int], partitions: int) -> list[int]:
    numbers = [0] * -(-partitions // BITS)
    for partition in subset:
        numbers[partition // BITS] |= 1 << partition % BITS
    return numbers


def members(numbers: Sequence[int], partitions: int) -> set[int]:
    """Return the partitions in a bitmap, which may be too short."""
    return {partition for partition in range(min(partitions, BITS * len(numbers)))
            if numbers[partition // BITS] >> partition % BITS & 1}
