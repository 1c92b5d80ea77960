"""Whether a cluster holds a copy that its source has left behind
(docs/design/migration.md, "A switch that is postponed")."""
from collections import deque
from itertools import takewhile

from .endpoints import Source, Target
from .errors import reading


def is_stale(source: Source, target: Target) -> bool:
    """Return whether the target is an unused copy of this source, which has moved on since."""
    last = target.last_tid()
    if not last:
        return False
    with reading(source.name):
        try:
            if next(source.tids(last + 1), None) is None:
                return False
            common = _last_up_to(source, last)
        finally:
            source.cursor.position = 0
    if common == last:
        return True
    if next(target.tids(common), None) != common:
        return False            # the commits of another database say nothing about this copy
    return target.ends_with_import()


def _last_up_to(source: Source, last: int) -> int:
    """Return the source's last tid up to `last`, or 0.  A pack or an edit may have removed `last`.
    """
    if next(source.tids(last), None) == last:
        return last
    found = deque(takewhile(lambda tid: tid <= last, source.tids()), maxlen=1)
    return found[0] if found else 0
