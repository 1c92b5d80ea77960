"""Fail the ZODB transactions that were open when the cluster changed its timeline.

ZODB applies invalidations only between transactions, and does not tell a storage which connection
loads or commits.  So this module looks at ZODB's MVCC adapter, which has one instance for each
connection.  An instance makes a new `_start` object for each snapshot and passes it to
`loadBefore`: the identity of that object names the snapshot, even where two have equal tids.
"""
from collections.abc import Callable
from typing import Any

from ZODB.mvccadapter import MVCCAdapter

from ..exception import TimelineChanged

GUARDED = 'tpc_vote', 'loadSerial', 'loadBlob', 'openCommittedBlobFile'     # they get no `_start`
WRAPPERS = 8                    # how many may lie between the storage and ZODB
CHANGED = ('the cluster was truncated, restored or force-started after this transaction began, or'
           ' the client has moved to a site that lacks what it has seen: abort the transaction and'
           ' retry it')


class Snapshots:
    """`era` counts the timeline changes for which ZODB's caches have been reset."""

    def __init__(self) -> None:
        self.era = 0
        self._stale: dict[int, bytes] = {}      # by id; holding each object keeps its id unique

    def expire(self, db: Any) -> None:
        """Mark every snapshot that exists now as stale; `db` is what `registerDB` was given."""
        instances = list(getattr(find_adapter(db), '_instances', ()))
        # The previous snapshots stay, since another thread may be about to check one of them.
        starts = [instance._start for instance in instances]
        self._stale.update({id(start): start for start in starts if start})
        for instance in instances:
            if not vars(instance).get('_neo_guarded'):
                for name in GUARDED:
                    if hasattr(instance, name):
                        setattr(instance, name, self._guarded(instance, getattr(instance, name)))
                instance._neo_guarded = True

    def check(self, start: bytes) -> None:
        """Raise TimelineChanged if this snapshot is stale."""
        if id(start) in self._stale:
            raise TimelineChanged(CHANGED)

    def _guarded(self, instance: Any, method: Callable[..., Any]) -> Callable[..., Any]:
        def guarded(*args: Any, **options: Any) -> Any:
            self.check(instance._start)
            return method(*args, **options)
        return guarded


def find_adapter(db: Any) -> MVCCAdapter | None:
    """Find ZODB's adapter: each wrapper keeps, in some attribute, the next one to invalidate."""
    level = [db]
    for _ in range(WRAPPERS):
        for candidate in level:
            if isinstance(candidate, MVCCAdapter):
                return candidate
        level = [value for wrapper in level for value in list(getattr(
            wrapper, '__dict__', {}).values()) if hasattr(type(value), 'invalidateCache')]
    return None
