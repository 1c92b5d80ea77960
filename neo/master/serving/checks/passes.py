"""The passes of the continuous check, as they are kept in the primary's notes."""
from collections.abc import Collection, Sequence
from dataclasses import dataclass, field

from ....cluster.formatting import rows_text
from ....protocol.types import MAX_ID, MAX_TID, RecordPosition

BITS = 62                       # partitions in one number of a note
NUMBERS = 8                     # in a note, before its sets of partitions


@dataclass
class Pass:
    """One pass over all partitions, up to the tid `last`.  Times are in seconds since 1970."""
    began: int
    last: int
    ended: int = 0              # 0 while it runs
    metadata: bool = True
    position: RecordPosition = RecordPosition(0, None)
    read: int = 0               # bytes
    size: int = 0               # of all databases
    repaired: set[int] = field(default_factory=set)         # partitions
    unrepaired: set[int] = field(default_factory=set)
    incomplete: set[int] = field(default_factory=set)       # a copy could not be read

    def numbers(self, partitions: int) -> list[int]:
        numbers = [self.began, self.last, self.ended, int(self.metadata), self.position.tid,
                   self.position.place[1] + 1, self.read, self.size]
        for subset in self.repaired, self.unrepaired, self.incomplete:
            numbers += _bitmap(subset, partitions)
        return [min(number, MAX_ID) for number in numbers]

    @classmethod
    def of(cls, numbers: Sequence[int], partitions: int) -> 'Pass | None':
        """Return the pass in a note, or None if the note is missing or makes no sense."""
        width = len(_bitmap((), partitions))
        if len(numbers) != NUMBERS + 3 * width:
            return None
        began, last, ended, metadata, tid, oid, read, size = numbers[:NUMBERS]
        if not tid <= last + 1 <= MAX_TID or metadata and oid:
            return None
        sets = [{partition for partition in range(partitions)
                 if numbers[start + partition // BITS] >> partition % BITS & 1}
                for start in range(NUMBERS, len(numbers), width)]
        return cls(began, last, ended, bool(metadata),
                   RecordPosition(tid, oid - 1 if oid else None), read, size, *sets)

    @property
    def result(self) -> str:
        return '; '.join([text % rows_text(sorted(subset)) for text, subset in (
            ('records were repaired in %s', self.repaired),
            ('damage in %s could not be repaired', self.unrepaired),
            ('not all copies of %s could be read', self.incomplete)) if subset]
        ) or 'no damage was found'


def _bitmap(subset: Collection[int], partitions: int) -> list[int]:
    numbers = [0] * -(-partitions // BITS)
    for partition in subset:
        numbers[partition // BITS] |= 1 << partition % BITS
    return numbers
