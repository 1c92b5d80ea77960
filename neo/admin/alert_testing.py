"""The admin node's part of `neoctl test-alert`."""
from collections.abc import Callable
from typing import Any

from ..cluster.nodes.node import Peer, Refused, handles, refused
from ..protocol.packets import SendTestAlert
from ..protocol.types import Delivery, ErrorCode, NodeKind
from ..protocol.wording import setting

MAX_TESTS = 8                   # whose results are kept
Test = list[Callable[[], Delivery]]     # for each channel, what is known so far


class RecentTests:
    """neoctl repeats its request until all channels have finished, which may take minutes."""

    def __init__(self, begin: Callable[[], Test]) -> None:
        self._begin = begin
        self._tests: dict[bytes, Test] = {}

    def deliveries(self, key: bytes) -> tuple[Delivery, ...]:
        """Begin the test with this key, unless it has begun.  Raises Refused."""
        if key not in self._tests:
            self._make_room()
            self._tests[key] = self._begin()
        return tuple(delivery() for delivery in self._tests[key])

    def _make_room(self) -> None:
        if len(self._tests) < MAX_TESTS:
            return
        for key, test in self._tests.items():
            if all(delivery().has_ended for delivery in test):
                del self._tests[key]
                return
        raise Refused(ErrorCode.NOT_READY, '%d tests are still running' % MAX_TESTS)


@handles(SendTestAlert, sender=NodeKind.CTL)
def send_test_alert(admin: Any, peer: Peer, packet: SendTestAlert, request_id: int) -> None:
    watch = admin.alert_watch
    if watch is None:
        raise refused('no alert channel is set: give this admin node %s or %s, and restart it',
                      setting('alert-email'), setting('alert-command'))
    deliveries = watch.tests.deliveries(packet.key)
    watch.report_failures()             # the status must agree with what neoctl prints
    admin.answer(peer, request_id, SendTestAlert.Answer(admin.id, watch.sender, deliveries))
