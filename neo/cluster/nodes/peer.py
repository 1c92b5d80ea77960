"""What a node keeps for each of its connections."""
from typing import Any

from ...protocol.versions import PRESENT


class Peer:
    """The other end of one connection, as far as this node knows it."""

    __slots__ = ('connection', 'address', 'outgoing', 'kind', 'id', 'identified', 'introduced',
                 'since', 'heard', 'pinged', 'silent', 'requests', 'last_request', 'unanswered',
                 'data', 'version', 'role', 'certificate', 'certificate_id', 'trust', 'mismatch',
                 'local', 'has_old_handshake')

    def __init__(self, connection: int, address: Any, outgoing: bool, now: float) -> None:
        self.connection = connection
        self.address = address      # where it was connected to, or has called from; may be None
        self.outgoing = outgoing
        self.kind: Any = None       # NodeKind, once identified
        self.id: Any = None         # node id, once identified
        self.identified = False     # accepted as who it is
        self.introduced = False     # has said who it is
        self.since = self.heard = now
        self.pinged = False         # since it was heard
        self.silent = False         # for so long that it was told
        # Not answered yet: request id -> (code of the answer, context).
        self.requests: dict[int, tuple[int, Any]] = {}
        self.last_request = 0
        self.unanswered = 0         # requests of this peer that this node has not answered
        self.data: Any = None       # what the kind of node keeps with it
        self.version = PRESENT      # of the protocol, which is spoken with it
        self.role: Any = None       # of its certificate or secret; None: it has none
        self.certificate: Any = None        # its Certificate, with TLS
        self.certificate_id: bytes | None = None        # as revocation lists name it
        self.has_old_handshake = False      # NEO 2.9 with a secret, so nothing is encrypted
        self.trust: Any = None      # the Trust that it has reported to this master
        self.mismatch: Any = None   # see events.Closed
        self.local = False          # an outgoing connection that stays on this machine

    @property
    def host(self) -> Any:
        """Where it is, as far as is known."""
        return self.address and self.address[0]

    def knows(self, packet: Any) -> bool:
        """Does it know this packet, or class of packets?  Who asks it something new looks first."""
        return packet.introduced <= self.version

    def __repr__(self) -> str:
        if self.id is None and self.address is not None:
            return '%s:%d' % self.address
        return self.id or 'connection %d' % self.connection
