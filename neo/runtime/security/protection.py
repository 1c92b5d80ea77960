"""How the connections of a process are protected: by certificates, by a secret, or not at all."""
from collections.abc import Callable
from typing import Any

from .secret import SecretError, Secrets
from .tls import ONLY, CertificateError, Certificates

Protection = Certificates | Secrets | None
ProtectionError = CertificateError, SecretError


def protection_at(given: Protection | Callable[[Any], Protection], address: Any) -> Protection:
    """Return the protection of a connection to `address`.  A client of two sites gives a function,
    because each site may have its own."""
    return given(address) if callable(given) else given


def protection(ca: str | None = None, cert: str | None = None, key: str | None = None,
               secret_file: str | None = None, stage: str = ONLY) -> Protection:
    """Load the given files.  Raise CertificateError or SecretError if they are unusable."""
    if secret_file:
        if ca or cert or key:
            raise SecretError('TLS and a shared secret cannot be combined: give either ca, cert and'
                              ' key, or secret-file')
        return Secrets(secret_file)
    if not (ca or cert or key or stage != ONLY):
        return None
    if not (ca and cert and key):
        raise CertificateError('TLS needs all three of ca, cert and key')
    return Certificates(ca, cert, key, stage)
