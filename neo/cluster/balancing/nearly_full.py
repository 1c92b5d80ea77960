"""How much of a storage's disk is to stay free."""
from ...protocol import limits


def low_space(size: int) -> int:
    """Return the free space below which the operator is warned, on a disk of `size` bytes."""
    return min(limits.SPACE_LOW_MOST, max(limits.SPACE_LOW, size * limits.SPACE_LOW_PERCENT // 100))
