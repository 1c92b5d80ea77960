"""How long a stopping neoserver keeps its nodes running, so that the backup gets the last
commits."""
import time
from collections.abc import Callable
from logging import INFO, WARNING
from math import inf

from .children import BACKUP_STOP, Children

# Seconds for the backup's last file if several members stop, and for which a member waits for that.
# The chart and the stack files allow a stop 60 s.
SAVING, LEAVING = 20.0, 25.0
NOT_SAVED = 'stopping, although the backup may lack the last commits: its writer takes too long'


class Shutdown:
    """`publish()` tells the nodes, and through them the other members, the server's state."""

    def __init__(self, children: Children, has_peers: bool, publish: Callable[[], None],
                 log: Callable[[int, str], None]) -> None:
        self._children = children
        self._has_peers = has_peers
        self._publish = publish
        self._log = log
        self.status: int | None = None          # for the exit, once it is requested
        # While the backup job cannot save yet: when the backup last had all commits.
        self.saved_until: float | None = None
        self.is_leaving = False                 # the other members may still need its nodes
        self._signalled = -inf
        self._began: float | None = None
        self._has_announced_wait = False

    @property
    def is_requested(self) -> bool:
        return self.status is not None

    @property
    def has_begun(self) -> bool:
        return self._began is not None

    def request(self, status: int) -> None:
        if not self.is_requested:
            self.status = status

    def take_signal(self) -> None:
        if not self.is_requested:
            self._signalled = time.monotonic()
            self._children.backup.send(is_stopping=True)        # it reports `saved_until` at once
        self.request(0)

    def awaits_first_file(self, is_writing: bool = False) -> bool:
        """Return whether the stop waits for a backup job that cannot save yet.  Other members keep
        the cluster running only for one that `is_writing`, and otherwise warn."""
        now = self._children.now
        if self.has_begun or self._has_peers and not is_writing:
            return False
        if self.saved_until is None or self.saved_until > self._signalled:
            return False
        if now >= self._signalled + SAVING:
            self._log(WARNING, NOT_SAVED)
            return False
        if now > self._signalled + 1 and not self._has_announced_wait:
            self._has_announced_wait = True
            self._log(INFO, 'waiting until the backup has the last commits')
        return True

    def has_left(self) -> bool:
        """Return whether the nodes may stop.  The backup's writer needs the running cluster to save
        the last commits, and the other members may be stopping too."""
        children = self._children
        if self._began is None:
            self._began = children.now
            self._begin_leaving()
        if self.is_leaving and children.now >= self._began + LEAVING:
            self._log(WARNING, NOT_SAVED)
            self.is_leaving = False
        if self.is_leaving and children.members.pid:
            children.admin.received()   # an order comes too late now
            self._publish()
            return False
        children.backup.hurry(self._began + BACKUP_STOP)
        return True

    def _begin_leaving(self) -> None:
        children = self._children
        has_nodes = children.admin.pid and (children.master.pid or children.storage.pid)
        if not (has_nodes and children.members.pid):
            return
        self.is_leaving = True
        children.backup.stop(children.now + SAVING)
        children.stop(*[job for job in children.jobs if job is not children.members])
        self._publish()
        children.members.send(is_stopping=True)
