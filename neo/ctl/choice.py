"""Among several admin nodes, neoctl uses the first that responds and knows a primary."""
from typing import Any

from ..cluster import summary
from ..cluster.addresses import readable
from ..cluster.node import Peer
from ..protocol.packets import DescribeCluster
from .node import Ctl

Place = tuple[str, int]
GRACE = 2.0          # seconds to wait for the others after one that knows no primary


class Choice(Ctl):
    """Asks all admin nodes at once, so that one that hangs costs no time.  `chosen` is the address
    of one, or `failure` says why there is none."""

    def __init__(self, rnd: Any, addresses: list[Place], timeout: float) -> None:
        super().__init__(rnd, None, DescribeCluster(), timeout)
        self.chosen: Place | None = None
        self._reasons: dict[Place, str | None] = dict.fromkeys(addresses)   # None: it may answer

    def starting(self) -> None:
        self.set_timer('timeout', self.now + self.timeout)
        for address in self._reasons:
            self.connect(address)

    def answered(self, peer: Peer, answer: DescribeCluster.Answer) -> None:
        if summary.primary(answer) is not None:
            self.chosen = peer.address
            self.exit(0)
            return
        if self.chosen is None:
            self.chosen = peer.address
            self.set_timer('timeout', self.now + GRACE)
        self.connect_failed(peer.address, 'it knows no primary')

    def connect_failed(self, address: Place, reason: str) -> None:
        self._reasons[address] = reason
        if None not in self._reasons.values():
            self._end()

    def lost(self, peer: Peer, reason: str) -> None:
        self.connect_failed(peer.address, reason)

    def timer(self, name: str) -> None:
        self._end()

    def _end(self) -> None:
        if self.chosen is not None:
            self.exit(0)
        else:
            self.fail('no admin node answers: %s' % '; '.join([
                '%s: %s' % (readable(address), reason or 'no answer within %g s' % self.timeout)
                for address, reason in self._reasons.items()]))
