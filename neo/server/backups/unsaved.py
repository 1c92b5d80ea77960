"""A site may serve before its backup job can save: after a crash, the job first watches the
record, and after the first start it has no complete backup to add to.  A stop has to wait then."""
import select
import threading
import time

from ...local.forked import Channel
from ..own_cluster import ELECTION, POLL, OwnCluster

# A new site may stay empty for weeks, and each look costs a handshake.  So after some seconds, it
# gets fewer looks.
UNUSED_AFTER = 60.0
UNUSED_POLL = 3.0


class Unsaved:
    """Reports `saved_until` to the supervisor: see Shutdown."""

    def __init__(self, cluster: OwnCluster, channel: Channel,
                 unused_after: float = UNUSED_AFTER) -> None:
        self._cluster = cluster
        self._channel = channel
        self._unused_after = unused_after
        # A message of the supervisor ends a pause, since a stop waits for the next look.  This
        # reports each arrival once, and leaves the message to the job's main thread.
        self._arrivals = select.epoll()
        self._arrivals.register(channel.socket, select.EPOLLIN | select.EPOLLET)
        self._lock = threading.Lock()           # no report may follow that of the end
        self._has_ended: threading.Event | None = None

    def begin(self, last_saved: int) -> None:
        """Call this before the report that admits applications."""
        if self._has_ended is None:
            self._has_ended = threading.Event()
            self._channel.send(saved_until=0.0)
            threading.Thread(target=self._watch, args=[last_saved, self._has_ended],
                             daemon=True).start()

    def end(self) -> None:
        """From now on, the job saves the rest when it is stopped, or waiting would not help."""
        with self._lock:
            if self._has_ended is not None:
                self._has_ended.set()
                self._has_ended = None
            self._channel.send(saved_until=None)

    def _watch(self, last_saved: int, has_ended: threading.Event) -> None:
        began = time.monotonic()
        patience = ELECTION
        while True:
            asked = time.monotonic()
            # A short outage, as when another member leaves, must not hide the commits since the
            # last look.  If the cluster stays down, no wait would save them.
            if description := self._cluster.wait_running(patience):
                last_tid = description.last_tid
                patience = ELECTION
            else:
                last_tid = 0
                patience = 0.0
            with self._lock:
                if has_ended.is_set() or last_tid > last_saved:
                    return
                self._channel.send(saved_until=asked)
            is_unused = not last_saved and asked - began > self._unused_after
            self._arrivals.poll(UNUSED_POLL if is_unused else POLL)
