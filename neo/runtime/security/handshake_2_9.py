"""The handshake of NEO 2.9 with a secret, which neither encrypts nor protects what follows.

After the greetings, the caller proves that it knows the secret, with a keyed digest of both nonces,
and the listener does the same.  Nodes refuse such a peer once the upgrade is finalized.
"""
import hmac
from codecs import BOM_UTF8
from typing import Any

from ...cluster.nodes.roles import CLIENT, MONITOR, NODE, OPERATOR, READER
from .psk import DIFFERENT, Known

ROLES = NODE, OPERATOR, CLIENT, READER, MONITOR         # a role is sent as its position here
DIGEST = 32                     # bytes, which follow the role
UNKNOWN = 255                   # as a role: the peer's secret is unknown here


class Session:
    """It has the interface of a TLS session.  `role` is what a caller claims, and None for a
    listener.  `ours` and `theirs` are the nonces of the greetings."""

    seals = False               # sealing is free
    is_encrypted = False
    chosen = None
    certificate = None
    certificate_id = None

    def __init__(self, known: Known, role: str | None, ours: bytes, theirs: bytes) -> None:
        self._known = known
        self._claimed = role
        self._ours = ours
        self._theirs = theirs
        self._unsent = b'' if role is None else self._own_proof(role, known[role][0])
        self._early: list[bytes] | None = []    # queued until both sides are authenticated
        self._received = b''
        self.role: str | None = None            # the peer's, once it is authenticated
        self.fault: str | None = None

    def seal(self, data: Any) -> bytes:
        if self._early is None:
            return bytes(data)
        self._early.append(data)
        unsent = self._unsent
        self._unsent = b''
        return unsent

    def open(self, data: Any) -> tuple[bytes, bytes]:
        if self.fault is not None:
            return b'', b''
        if self._early is None:
            return bytes(data), b''
        self._received += data
        if len(self._received) < 1 + DIGEST:
            return b'', b''
        proof = self._received[:1 + DIGEST]
        proven = self._verify(proof)
        if proven is None:
            self.fault = DIFFERENT
            is_refusal = proof[0] == UNKNOWN
            return b'', b'' if is_refusal else bytes([UNKNOWN]) + bytes(DIGEST)
        reply = b''.join(self._early)
        if self._claimed is None:
            self.role, secret = proven
            reply = self._own_proof(self.role, secret) + reply
        else:
            self.role = NODE
        rest = self._received[len(proof):]
        self._early = None
        self._received = b''
        return rest, reply

    def _verify(self, proof: bytes) -> tuple[str, bytes] | None:
        """Return the role and the secret that the peer has proved, or None."""
        if proof[0] >= len(ROLES):
            return None
        role = ROLES[proof[0]]
        if self._claimed not in (None, role):
            return None                 # a node knows the secret that it was called with
        label = b'calls' if self._claimed is None else b'called'
        for secret in self._known.get(role, ()):
            # NEO 2.9 includes the mark if its file begins with one.
            for spelling in secret, BOM_UTF8 + secret:
                expected = _proof(spelling, label, role, self._theirs + self._ours)
                if hmac.compare_digest(expected, proof):
                    return role, spelling
        return None

    def _own_proof(self, role: str, secret: bytes) -> bytes:
        label = b'called' if self._claimed is None else b'calls'
        return _proof(secret, label, role, self._ours + self._theirs)


def _proof(secret: bytes, label: bytes, role: str, nonces: bytes) -> bytes:
    """The `label` differs between a caller and a listener, so that neither can be replayed."""
    digest = hmac.digest(secret, label + role.encode() + nonces, 'sha256')
    return bytes([ROLES.index(role)]) + digest
