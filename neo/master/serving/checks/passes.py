"""The passes of the continuous check, as they are kept in the primary's notes."""
from dataclasses import dataclass, field

from ....cluster.formatting import rows_text
from ....cluster.notes.bitmaps import bitmap, members
from ....cluster.notes.declared import CheckPass
from ....protocol.types import MAX_ID, MAX_TID, RecordPosition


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

    def record(self, partitions: int) -> CheckPass:
        bitmaps = []
        for subset in self.repaired, self.unrepaired, self.incomplete:
            bitmaps += bitmap(subset, partitions)
        return CheckPass(began=self.began, last=self.last, ended=self.ended, metadata=self.metadata,
                         tid=min(self.position.tid, MAX_ID),
                         oid=min(self.position.place[1] + 1, MAX_ID),
                         read=min(self.read, MAX_ID), size=min(self.size, MAX_ID),
                         bitmaps=tuple(bitmaps))

    @classmethod
    def of(cls, noted: CheckPass | None, partitions: int) -> 'Pass | None':
        """Return the pass in a note, or None if the note is missing or makes no sense."""
        width = len(bitmap((), partitions))
        if noted is None or len(noted.bitmaps) != 3 * width:
            return None
        if not noted.tid <= noted.last + 1 <= MAX_TID or noted.metadata and noted.oid:
            return None
        sets = [members(noted.bitmaps[start:start + width], partitions)
                for start in range(0, len(noted.bitmaps), width)]
        position = RecordPosition(noted.tid, noted.oid - 1 if noted.oid else None)
        return cls(noted.began, noted.last, noted.ended, noted.metadata, position, noted.read,
                   noted.size, *sets)

    @property
    def result(self) -> str:
        return '; '.join([text % rows_text(sorted(subset)) for text, subset in (
            ('records were repaired in %s', self.repaired),
            ('damage in %s could not be repaired', self.unrepaired),
            ('not all copies of %s could be read', self.incomplete)) if subset]
        ) or 'no damage was found'
