"""The greetings with which a connection with a secret begins (docs/design/security.md).

The caller sends HELLO and a nonce, and the listener answers likewise.  A nonce that begins with
WANTS_TLS asks for TLS, and this release sends no other.  The proofs of 2.9's handshake cover both
nonces, so if somebody removes that mark on the way, the handshake fails.
"""
import os
from collections.abc import Callable
from typing import Any

from ...protocol.types import Certificate
from ...protocol.versions import HELLO, MAGIC, is_tls
from . import handshake_2_9, psk, tls

NONCE = 32                      # bytes
WANTS_TLS = b'TLS 1.3 with PSK'
GREETING = len(HELLO) + NONCE


class Session:
    """Exchanges the greetings, and then passes everything to the session that they have `chosen`.
    A connection uses that one directly once the peer has a role, which saves calls.

    `role` is what a caller claims, and None for a listener.  A listener that also accepts
    certificates gives a function that returns the session for them.
    """

    def __init__(self, known: psk.Known, role: str | None,
                 with_certificates: Callable[[], tls.Session] | None = None) -> None:
        self._known = known
        self._claimed = role
        self._with_certificates = with_certificates
        self._nonce = WANTS_TLS + os.urandom(NONCE - len(WANTS_TLS))
        self._has_greeted = False
        self._early: list[bytes] = []           # queued until a session is chosen
        self._received = b''
        self._fault: str | None = None
        self.chosen: tls.Session | handshake_2_9.Session | None = None

    @property
    def seals(self) -> bool:
        return self.chosen is not None and self.chosen.seals

    @property
    def is_encrypted(self) -> bool:
        return self.chosen is not None and self.chosen.is_encrypted

    @property
    def fault(self) -> str | None:
        return self._fault if self.chosen is None else self.chosen.fault

    @property
    def role(self) -> str | None:
        return None if self.chosen is None else self.chosen.role

    @property
    def certificate(self) -> Certificate | None:
        return None if self.chosen is None else self.chosen.certificate

    @property
    def certificate_id(self) -> bytes | None:
        return None if self.chosen is None else self.chosen.certificate_id

    def seal(self, data: Any) -> bytes:
        """Return the bytes to send for this data, possibly none yet."""
        if self.chosen is not None:
            return self.chosen.seal(data)
        self._early.append(data)
        if self._claimed is None:
            return b''                  # a caller with a certificate expects no greeting
        return self._greet()

    def open(self, data: Any) -> tuple[bytes, bytes]:
        """Return `(received data, bytes to send in response)`."""
        if self.chosen is not None:
            return self.chosen.open(data)
        if self._fault is not None:
            return b'', b''
        self._received += data
        if self._with_certificates is not None and is_tls(self._received):
            return self._continue_with(self._with_certificates(), self._received)
        greeting = self._greet()        # it also shows a mismatched peer what this side uses
        if not HELLO.startswith(self._received[:len(HELLO)]):
            self._fault = _why_no_greeting(self._received)
            return b'', greeting
        if len(self._received) < GREETING:
            return b'', greeting
        session = self._choose(self._received[len(HELLO):GREETING])
        opened, reply = self._continue_with(session, self._received[GREETING:])
        return opened, greeting + reply

    def _greet(self) -> bytes:
        if self._has_greeted:
            return b''
        self._has_greeted = True
        return HELLO + self._nonce

    def _choose(self, their_nonce: bytes) -> tls.Session | handshake_2_9.Session:
        if not their_nonce.startswith(WANTS_TLS):
            return handshake_2_9.Session(self._known, self._claimed, self._nonce, their_nonce)
        if self._claimed is None:
            return psk.Listener(self._known)
        return psk.Caller(self._claimed, self._known[self._claimed][0])

    def _continue_with(self, session: tls.Session | handshake_2_9.Session,
                       received: bytes) -> tuple[bytes, bytes]:
        self.chosen = session
        first = session.seal(b''.join(self._early))
        self._early = []
        self._received = b''
        if not received:
            return b'', first
        opened, reply = session.open(received)
        return opened, first + reply


def _why_no_greeting(beginning: bytes) -> str:
    if beginning.startswith(MAGIC):
        return 'the other side has no secret'
    if is_tls(beginning):
        return 'the other side uses certificates, but this side uses a secret'
    return 'the other side does not authenticate with a secret'
