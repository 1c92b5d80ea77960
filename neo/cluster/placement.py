"""Placement: which partition an object or a transaction belongs to."""


class Placement:

    __slots__ = 'partitions',

    def __init__(self, partitions: int) -> None:
        self.partitions = partitions

    def of_oid(self, oid: int) -> int:
        return oid % self.partitions

    def of_tid(self, tid: int) -> int:
        """Return the partition of a transaction's metadata, from its tid or its ttid."""
        return tid % self.partitions
