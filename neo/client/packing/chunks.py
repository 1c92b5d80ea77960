"""Chunks from all storages at once: each has the next one ready while the last is looked at."""
from collections import deque

from ..core.reads.scans import Regroup
from ..iteration import Asked


def chunks(access, fetch, groups, position):
    """All chunks of these groups of rows, from a position on: in order within each row only."""
    asked = deque([Asked(access, fetch, rows, position) for rows in groups])
    while asked:
        one = asked.popleft()
        found = one.answer()
        if type(found) is Regroup:
            asked.extend([Asked(access, fetch, rows, one.position) for rows in found.groups])
            continue
        items, position = found
        if position is not None:
            asked.append(Asked(access, fetch, one.rows, position))
        yield items
