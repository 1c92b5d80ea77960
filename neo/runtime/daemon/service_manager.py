"""Notifies systemd of a daemon's readiness and status, and feeds its watchdog, with datagrams to
$NOTIFY_SOCKET as in sd_notify(3)."""
import os
from collections.abc import MutableMapping
from contextlib import suppress
from math import inf
from socket import AF_UNIX, MSG_DONTWAIT, SOCK_DGRAM, socket

from ...cluster.formatting import printable
from ...cluster.nodes.node import Node
from ...protocol.types import ClusterState
from ..system import clock
from .loop import Loop

INTERVAL = 5.0                  # seconds between two datagrams, or less if the watchdog wants it


class ServiceManager:
    """Reports on `node` from the first turn of `loop`.  Does nothing without $NOTIFY_SOCKET."""

    def __init__(self, loop: Loop, node: Node,
                 environment: MutableMapping[str, str] = os.environ) -> None:
        self._loop, self._node = loop, node
        # Child processes must not inherit these.
        address = environment.pop('NOTIFY_SOCKET', '')
        self._address = '\0' + address[1:] if address.startswith('@') else address
        watchdog = int(environment.pop('WATCHDOG_USEC', 0)) / 1e6
        self._interval = min(INTERVAL, watchdog / 3 or inf)
        self._due = inf                 # the next datagram
        if address:
            loop.deadlines.set(self._begin, 0.)

    def gets_on(self) -> None:
        """Feed the watchdog.  Long work within a turn calls this while it makes progress."""
        self._loop.show_life()
        self.feed_watchdog()

    def feed_watchdog(self) -> None:
        """Like `gets_on`, but without a sign of life for the peers."""
        if self._due <= clock.now():
            self._send('WATCHDOG=1')

    def stopping(self) -> None:
        self._send('STOPPING=1')

    def _begin(self) -> None:
        self._report('READY=1')

    def _report(self, *more: str) -> None:
        reason = getattr(self._node, 'reason', '')
        self._send(*more, 'WATCHDOG=1', 'STATUS=%s%s' % (
            ClusterState(self._node.phase).name, reason and ': ' + printable(reason)))
        self._loop.deadlines.set(self._report, self._due)

    def _send(self, *lines: str) -> None:
        if self._address:
            self._due = self._node.next_tick(self._interval, clock.now())
            # If systemd is busy, the next datagram may get through.
            with suppress(OSError), socket(AF_UNIX, SOCK_DGRAM) as sender:
                sender.sendto('\n'.join(lines).encode(), MSG_DONTWAIT, self._address)
