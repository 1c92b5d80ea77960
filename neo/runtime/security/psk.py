"""TLS 1.3 with a secret as its pre-shared key (docs/design/security.md)."""
import hmac
import ssl
from typing import Any

from ...cluster.nodes.roles import NODE
from . import tls

DIFFERENT = 'the other side has a different secret'
WITHOUT_KEY = 'the other side has not proved that it knows the secret'
FINGERPRINT = 8                 # bytes of an identity that tell a role's secrets apart
SERVER_NAME = 'neo'             # a caller needs one, although a secret is valid for any host
# SSL_OP_ALLOW_NO_DHE_KEX.  A machine's openssl.cnf can set it, and give up forward secrecy.
ALLOW_NO_DHE = 1 << 10

type Known = dict[str, list[bytes]]     # role -> its secrets; callers use the first one


def key_of(role: str, secret: bytes) -> bytes:
    return hmac.digest(secret, b'NEO TLS key of ' + role.encode(), 'sha256')


def identity_of(role: str, secret: bytes) -> str:
    """Return the name of a key, which is sent in the clear."""
    digest = hmac.digest(secret, b'NEO TLS identity of ' + role.encode(), 'sha256')
    return '%s:%s' % (role, digest[:FINGERPRINT].hex())


def _context(protocol: Any) -> ssl.SSLContext:
    """Return a context without a certificate or a CA, for one connection."""
    context = tls.new_context(protocol)
    context.options &= ~ALLOW_NO_DHE
    return context


class Caller(tls.Session):
    """The session of an outgoing connection."""

    def __init__(self, role: str, secret: bytes) -> None:
        # A listener can ignore the key, and show a certificate.  The context requires one that a
        # CA has signed, and has no CA, so it refuses them all.
        context = _context(tls.CLIENT)
        context.check_hostname = False
        # The hint is always None in TLS 1.3.  The callback is not Python code, in which an
        # application's signal handler could raise an exception that OpenSSL would swallow.
        by_hint = {None: (identity_of(role, secret), key_of(role, secret))}
        context.set_psk_client_callback(by_hint.__getitem__)    # type: ignore[arg-type]
        super().__init__(context, SERVER_NAME)

    def _identify_peer(self) -> None:
        if self._tls.session_reused:    # as OpenSSL calls any handshake with a pre-shared key
            self.role = NODE
        else:
            self.fault = WITHOUT_KEY

    def _why_failed(self, error: ssl.SSLError) -> str:
        if isinstance(error, ssl.SSLCertVerificationError):
            return WITHOUT_KEY
        if 'ALERT' in (error.reason or ''):
            return DIFFERENT
        return tls.reason(error)


class KeyChoice:
    """Finds the key for one incoming connection.  It is not a part of the session, because the
    context refers to it, and a cycle would keep the connection's buffers in memory."""

    def __init__(self, known: Known) -> None:
        self._keys = {identity_of(role, secret): (role, key_of(role, secret))
                      for role, secrets in known.items() for secret in secrets}
        self.role: str | None = None    # of the key that was chosen

    def __call__(self, identity: str | None) -> bytes:
        if identity not in self._keys:
            return b''
        # A caller can offer several identities, and offer others when it is asked to retry.  It
        # must not prove one key, and get the role of another.
        self.role, key = self._keys[identity]
        self._keys = {identity: (self.role, key)}
        return key


class Listener(tls.Session):
    """The session of an incoming connection.  Without a certificate, it can complete only a
    handshake that uses a key."""

    def __init__(self, known: Known) -> None:
        self._choice = KeyChoice(known)
        context = _context(tls.SERVER)
        context.set_psk_server_callback(self._choice)
        super().__init__(context, None)

    def _identify_peer(self) -> None:
        if self._tls.session_reused and self._choice.role is not None:
            self.role = self._choice.role
        else:
            self.fault = WITHOUT_KEY

    def _why_failed(self, error: ssl.SSLError) -> str:
        if self._choice.role is None:
            return DIFFERENT
        return WITHOUT_KEY
