"""The progress and the results of checks, in words for the operator."""
from ....cluster.formatting import duration, rows_text
from ....cluster.ids import node_order, utc
from .comparison import Task


class Order:
    """The operator's check of `count` partitions."""

    def __init__(self, count: int = 0) -> None:
        self.count = count
        self.left = count               # partitions that are not compared yet
        self.found = 0                  # cells that were found to be wrong or in doubt
        self.repaired = 0               # those of them that were repaired in place
        self.condemned = 0              # those that are replicated again
        self.skipped: set[str] = set()  # storages with a copy that was not readable
        self.alone: list[int] = []      # partitions with only one readable copy
        self.ended = 0.0

    def compared(self, task: Task, now: float) -> bool:
        """Count a task; return whether it was the last one of this order."""
        self.left -= task.ordered
        if task.ordered and not self.left:
            self.ended = now
        return task.ordered and not self.left

    @property
    def scope(self) -> str:
        return '%d partition%s' % (self.count, 's' * (self.count != 1))

    @property
    def progress(self) -> str:
        return '%d of %d partitions have been compared' % (self.count - self.left, self.count)

    @property
    def _outcomes(self) -> str:
        counts = {'repaired': self.repaired, 'to be replicated again': self.condemned,
                  'unresolved': self.found - self.repaired - self.condemned}
        return ', '.join(['%d %s' % (count, what) for what, count in counts.items() if count])

    @property
    def result(self) -> str:
        if self.found:
            text = '%d %s wrong or in doubt (%s)' % (
                self.found, 'copy was' if self.found == 1 else 'copies were', self._outcomes)
        elif self.skipped:
            text = 'the others showed no damage'
        else:
            text = 'nothing wrong was found' if self.alone else 'all copies are equal'
        if self.skipped:
            text = ('incomplete: copies on %s were not checked, so check again once they are up to'
                    ' date; %s' % (', '.join(sorted(self.skipped, key=node_order)), text))
        if self.alone:
            text += ('; only one copy of %s could be read, so missing records would not be noticed'
                     ' there' % rows_text(sorted(self.alone)))
        return text

    def finished_text(self) -> str:
        return '`neoctl check` of %s finished at %s: %s' % (
            self.scope, utc(self.ended), self.result)


def percent(read: int, size: int | None) -> int:
    """Estimate the progress of a pass from the bytes read and the size of the databases."""
    return min(99, 100 * read // size) if size else 0


def ago(seconds: float) -> str:
    return duration(max(0, seconds)) + ' ago'
