"""From which storage a partition is replicated: a readable copy that has not just failed."""
from collections.abc import Collection, Iterable

from ....cluster.nodes.discovery import BackOff
from ....cluster.nodes.node import Peer
from ....protocol.types import CellState
from ...base import StorageBase
from ...full_disk import Space
from .links import Links

CORRUPT = 30.0                  # seconds until a source with corrupt data is asked again


def feeding(node: StorageBase, partition: int) -> list[str]:
    """Return the storages that drop the partition once others have it."""
    return [id for id, state in node.table.rows[partition].items() if state == CellState.FEEDING]


class Failure:

    def __init__(self) -> None:
        self.reason = ''
        self.until = 0.0                # the source is not asked before
        self.back_off = BackOff()
        self.corrupt = False            # it has corrupt data …
        self.skippable = False          # … and was not asked to skip that


class Sources:

    def __init__(self, node: StorageBase, links: Links, space: Space) -> None:
        self._node, self._links, self._space = node, links, space
        self._failures: dict[str, Failure] = {}
        # By partition and source: which file of large values was unreadable at the last attempt.
        self._files: dict[tuple[int, str], str] = {}
        self._postponed: set[tuple[int, str]] = set()       # not picked until `retry_postponed`
        self._retry_at = 0.0

    def pick(self, partition: int, skip: bool = False) -> Peer | None:
        """Return a connected source, and connect to all candidates.  To `skip` corrupt data is safe
        only if all FEEDING copies, which are dropped afterwards, have some."""
        if not self._space.may_replicate():
            return None
        node, failures, found = self._node, self._failures, None
        skip = skip and all(id in failures and failures[id].corrupt
                            and (partition, id) not in self._postponed
                            for id in feeding(node, partition))
        # Partitions with the same copies share a source, which then scans its history only once.
        # Other partitions, and other storages, begin with another copy.
        ids = node.table.readable[partition]
        first = sum([int(id[1:]) for id in (node.id, *ids)]) % len(ids) if ids else 0
        for id in ids[first:] + ids[:first]:
            failure = failures.get(id)
            may_try = failure is None or node.now >= failure.until or skip and failure.skippable
            if id != node.id and may_try and (partition, id) not in self._postponed:
                peer = self._links.reach(node, id)
                found = found or peer
        return found

    def failed(self, id: str, reason: str, corrupt: bool, skipped: bool) -> None:
        failure = self._failures.setdefault(id, Failure())
        if reason != failure.reason:
            failure.reason = reason
            self._node.log('cannot replicate from %s: %s', id, reason)
        failure.corrupt, failure.skippable = corrupt, corrupt and not skipped
        failure.until = self._node.now + (CORRUPT if corrupt else failure.back_off.next())

    def postpone(self, partition: int, id: str, reason: str) -> None:
        """Let one partition wait for a file.  The source remains in use for the others."""
        if self._files.get((partition, id)) != reason:
            self._files[partition, id] = reason
            self._node.log('cannot replicate partition %d from %s: %s', partition, id, reason)
        self._postponed.add((partition, id))
        self._retry_at = self._node.now + CORRUPT

    def retry_postponed(self) -> bool:
        """Let the postponed partitions be picked again if that is due; return whether it was."""
        if not self._postponed or self._node.now < self._retry_at:
            return False
        self._postponed.clear()
        return True

    def were_postponed(self, partitions: Iterable[int], id: str) -> bool:
        return all((partition, id) in self._files for partition in partitions)

    def keep_postponed(self, partitions: Collection[int]) -> None:
        """Forget all other partitions."""
        self._files = {key: text for key, text in self._files.items() if key[0] in partitions}
        self._postponed.intersection_update(self._files)

    def succeeded(self, id: str) -> None:
        self._failures.pop(id, None)

    def stop(self) -> None:
        self._failures.clear()
        self.keep_postponed(())
        self._links.stop(self._node)

    def describe(self, partitions: Collection[int]) -> str:
        if not self._space.may_replicate():
            return 'no space on this disk'
        node = self._node
        ids = {id: None for partition in partitions for id in node.table.readable[partition]
               if id != node.id}
        reasons = {id: failure.reason for id, failure in self._failures.items()} | {
            id: self._files[partition, id] for partition, id in sorted(self._postponed)
            if partition in partitions}
        return ', '.join('%s: %s' % (id, self._links.describe(id) or reasons.get(id)
                                     or 'not asked yet') for id in ids)
