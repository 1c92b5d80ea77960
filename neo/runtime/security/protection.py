"""How the connections of a process are protected: by certificates, by a secret, or not at all."""
from collections.abc import Callable
from functools import partial
from typing import Any

from ...protocol.wording import setting, several_settings
from .secret import SecretError, Secrets
from .tls import ACCEPT, CONNECT, ONLY, CertificateError, Certificates

Protection = Certificates | Secrets | None
ProtectionError = CertificateError, SecretError


class CertificatesAndSecrets(Certificates):
    """The protection of a node while its cluster changes from one to the other.  It accepts both,
    and never a peer that has neither.  The `stage` decides with which it connects."""

    def __init__(self, ca: str, cert: str, key: str, secrets: Secrets, stage: str) -> None:
        super().__init__(ca, cert, key)
        self._secrets = secrets
        self._connects_with_secret = stage == ACCEPT

    def session(self, host: str | None,
                log: Callable[[int, str], None] = lambda level, message: None) -> Any:
        if host is None:
            return self._secrets.session(None, log, partial(super().session, None, log))
        if self._connects_with_secret:
            return self._secrets.session(host, log)
        return super().session(host, log)


def unused_by_callers(stage: str | None) -> tuple[str, ...]:
    """Return the arguments of `protection` that a node in this stage uses only for listening.  Its
    workers and the commands that read its settings must leave them out."""
    if stage == ACCEPT:
        return 'ca', 'cert', 'key'
    if stage == CONNECT:
        return 'secret_file',
    return ()


def protection_at(given: Protection | Callable[[Any], Protection], address: Any) -> Protection:
    """Return the protection of a connection to `address`.  A client of two sites gives a function,
    because each site may have its own."""
    return given(address) if callable(given) else given


def protection(ca: str | None = None, cert: str | None = None, key: str | None = None,
               secret_file: str | None = None, stage: str = ONLY) -> Protection:
    """Load the given files.  Raise CertificateError or SecretError if they are unusable."""
    has_certificates = bool(ca or cert or key)
    if secret_file and not has_certificates:
        return Secrets(secret_file)
    if secret_file and stage == ONLY:
        raise SecretError('certificates and a shared secret cannot be combined: give either %s, or'
                          ' %s. A node takes both only while %s is `accept` or `connect`'
                          % (several_settings('ca', 'cert', 'key'), setting('secret-file'),
                             setting('tls')))
    if not has_certificates and stage == ONLY:
        return None
    if not (ca and cert and key):
        raise CertificateError('TLS needs all three of ca, cert and key')
    if secret_file:
        return CertificatesAndSecrets(ca, cert, key, Secrets(secret_file), stage)
    return Certificates(ca, cert, key, stage)
