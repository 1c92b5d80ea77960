"""Unordered scans of all storages at once: each prepares a page while the last is processed."""
from collections import deque
from collections.abc import Callable, Iterable, Iterator
from typing import Any

from ..access import Access
from ..core.operation import Operation
from ..core.reads.scans import Regroup
from ..iteration import Asked


def chunks(access: Access, fetch: Callable[..., Operation], groups: Iterable[tuple[int, ...]],
           position: object) -> Iterator[Any]:
    """Yield all pages of these groups of partitions from `position`; only each group is ordered."""
    asked = deque([Asked(access, fetch, partitions, position) for partitions in groups])
    while asked:
        one = asked.popleft()
        found = one.answer()
        if type(found) is Regroup:
            asked.extend([Asked(access, fetch, group, one.position) for group in found.groups])
            continue
        items, position = found
        if position is not None:
            asked.append(Asked(access, fetch, one.rows, position))
        yield items
