"""TLS between nodes (docs/security.md).

Both sides present a certificate signed by the cluster's CA, and the connecting side verifies the
host; psk.py uses a secret instead.  OpenSSL works on memory buffers; the connection manages the
socket and decides when to send.
"""
import logging
import os
import ssl
import time
from collections import deque
from collections.abc import Callable
from itertools import chain
from typing import Any

from ...cluster.nodes.events import Certified
from ...cluster.nodes.roles import role_among, why_not_be
from ...protocol import limits
from ...protocol.types import Certificate
from ...protocol.versions import HELLO, MAGIC
from ...saved_files import EncodingError, check_pem
from ..network.connection import Connection
from . import validity

RECORD = 16 * 1024              # maximum size of a TLS record
PIECE = 16 * RECORD             # sealed at a time: a MemoryBIO retains that much memory
ALERT = bytes([21, 3, 3, 0, 2, 2, 70])          # shows a plaintext peer that this side uses TLS
REFUSED = 'TLS: the other side\'s certificate was refused: '
KEY_WAIT = 3.                   # seconds for the key of a certificate that is being replaced
EVERYWHERE = '0.0.0.0', '::'
SERVER, CLIENT = ssl.PROTOCOL_TLS_SERVER, ssl.PROTOCOL_TLS_CLIENT
# The stages of enabling TLS on a running cluster: all nodes accept it, then all connect with it,
# then all require it.
ACCEPT, CONNECT, ONLY = STAGES = 'accept', 'connect', 'only'


class CertificateError(Exception):
    """A file is unusable; the one-line message says which and why."""


class KeyMismatch(CertificateError):
    """The key belongs to another certificate."""


# An application may have replaced ssl.SSLContext with a subclass.  That of truststore ignores a
# pre-shared key, and trusts the system's CAs.
_Standard: Any = next(base for base in ssl.SSLContext.__mro__ if base.__module__ == 'ssl')


class _Context(_Standard):
    """Python's own context.  Its setters look up ssl.SSLContext, and recurse endlessly if that is
    replaced, so use the native ones below them."""

    minimum_version = _Standard.__base__.minimum_version
    maximum_version = _Standard.__base__.maximum_version
    options = _Standard.__base__.options
    verify_flags = _Standard.__base__.verify_flags
    verify_mode = _Standard.__base__.verify_mode


def new_context(protocol: Any) -> ssl.SSLContext:
    context: ssl.SSLContext = _Context(protocol)
    context.minimum_version = ssl.TLSVersion.TLSv1_3
    context.maximum_version = ssl.TLSVersion.MAXIMUM_SUPPORTED      # openssl.cnf can lower it
    context.verify_mode = ssl.CERT_REQUIRED
    if protocol == SERVER:
        context.num_tickets = 0         # a ticket would outlive a revoked certificate or secret
    return context


class Certificates:
    """The certificates of this process.  New connections use the files' current content, or the
    previous content if that is unusable."""

    def __init__(self, ca: str, cert: str, key: str, stage: str = ONLY) -> None:
        self.connects = stage != ACCEPT         # with TLS
        self._takes_plain = stage != ONLY
        self._files = tuple([os.path.abspath(file) for file in (ca, cert, key)])
        self.loaded: list[tuple[int, int]] = []         # `_stat_files` of the files in use
        self.names: dict[str, str] = {}         # host -> what its certificate contains instead
        self._verified: tuple[Any, Certificate | None] = None, None     # with its `_stat_files`
        self._problem = ''              # the last problem logged about new files
        until = time.monotonic() + KEY_WAIT
        while not self.loaded:
            try:
                self._load()
            except KeyMismatch:
                if time.monotonic() > until:
                    raise
                time.sleep(.05)

    def _load(self) -> None:
        seen = self._stat_files()       # before they are read: they may be replaced meanwhile
        if seen != self.loaded:
            self._contexts = self._read()
            self.loaded = seen
            self.role = role_among(validity.units(self._files[1]))      # of this process

    def contents(self) -> tuple[list[validity.Validity], list[validity.Validity]]:
        """Parse `ca` and `cert`."""
        ca, cert, _ = self._files
        return validity.read(ca), validity.read(cert)

    def _stat_files(self) -> list[tuple[int, int]]:
        try:
            return [(found.st_mtime_ns, found.st_ino) for found in map(os.stat, self._files)]
        except OSError as error:
            raise CertificateError('%s: %s' % (error.filename, error.strerror)) from None

    def _read(self) -> dict[Any, ssl.SSLContext]:
        for file in self._files:
            try:
                check_pem(file)
            except OSError as error:
                raise CertificateError('%s: %s' % (file, error.strerror)) from None
            except EncodingError as error:
                raise CertificateError('%s: %s' % (file, error)) from None
        return {protocol: self._context(protocol) for protocol in (SERVER, CLIENT)}

    def _context(self, protocol: Any) -> ssl.SSLContext:
        ca, cert, key = self._files
        context = new_context(protocol)
        context.hostname_checks_common_name = False     # it is the name of a node or client
        try:
            context.load_verify_locations(ca)
            if _lacks_an_issuer(context):
                # Only in that case: the flag ends verification at the first CA in the file, which
                # would ignore the name constraints and expiry of a root above it.
                context.verify_flags |= ssl.VERIFY_X509_PARTIAL_CHAIN
            if context.cert_store_stats()['crl']:
                context.verify_flags |= ssl.VERIFY_CRL_CHECK_LEAF
        except ssl.SSLError:
            raise CertificateError('%s is not a CA certificate' % ca) from None
        try:
            context.load_cert_chain(cert, key, lambda: '')      # nobody could type a password
        except ssl.SSLError as error:
            if error.reason == 'KEY_VALUES_MISMATCH':
                raise KeyMismatch('%s does not belong to %s' % (key, cert)) from None
            raise CertificateError('%s and %s are not a certificate and its unencrypted key'
                                   % (cert, key)) from None
        return context

    def reload(self, log: Callable[[int, str], None]) -> None:
        try:
            self._load()
            self._problem = ''
        except (OSError, CertificateError) as error:
            # They may be in the middle of being replaced: the next connection tries again.
            if str(error) != self._problem:
                self._problem = str(error)
                log(logging.WARNING, 'cannot load the new certificate: %s' % error)

    def session(self, host: str | None,
                log: Callable[[int, str], None] = lambda level, message: None) -> 'Session':
        """Return the session for a new connection, outgoing to `host` or incoming."""
        self.reload(log)
        if host is None:
            return Session(self._contexts[SERVER], None, self._takes_plain)
        # The zone of an IPv6 address is not part of its name.
        return Session(self._contexts[CLIENT], self.names.get(host, host).partition('%')[0])

    def warning(self, host: str, kind: int) -> str | None:
        """Return the `warnings` as one text, or None."""
        return '; '.join(self.warnings(host, kind)) or None

    def warnings(self, host: str, kind: int) -> list[str]:
        """Return why peers with the same CA refuse, or will soon refuse, a node of this kind that
        listens on `host`."""
        try:
            context = self._read()[CLIENT]
        except CertificateError as error:
            return [str(error)]
        context.check_hostname = host not in EVERYWHERE  # the name that peers will use is unknown
        client, server = Session(context, host.partition('%')[0]), self.session(None)
        _connect(client, server)
        # The side that refuses knows the reason, and the other one only gets an alert.
        fault = server.fault or client.fault or why_not_be(client.role, kind)
        ca, cert, _ = self._files
        found = validity.warnings(ca, cert, time.time())
        if fault is not None:
            found.insert(0, 'other nodes will reject %s: %s' % (
                cert, fault.removeprefix(REFUSED).rstrip('.')))
        return found

    def verified(self, cached: bool = True) -> Certificate | None:
        """Return the certificate in the files, or None if a node with the same CA refuses it."""
        try:
            seen = self._stat_files()
            if cached and seen == self._verified[0]:
                return self._verified[1]
            contexts = self._read()
        except CertificateError:
            return None
        # An application's certificate is not that of a server: only the server side verifies.
        contexts[CLIENT].check_hostname = False
        contexts[CLIENT].verify_mode = ssl.CERT_NONE
        server = Session(contexts[SERVER], None)
        _connect(Session(contexts[CLIENT], 'localhost'), server)
        if server.certificate is not None:      # one that is not valid yet is tried again
            self._verified = seen, server.certificate
        return server.certificate


def _connect(client: 'Session', server: 'Session') -> None:
    """Run a handshake in memory."""
    sent = client.seal(b'')
    while sent and client.fault is None:
        sent = client.open(server.open(sent)[1])[1]


def _lacks_an_issuer(context: ssl.SSLContext) -> bool:
    """Return whether `ca` has an intermediate CA without the CA that has issued it."""
    trusted = context.get_ca_certs()
    return not {ca['issuer'] for ca in trusted} <= {ca['subject'] for ca in trusted}


class Session:
    """The TLS state of one connection: it seals outgoing data and opens incoming data.  With
    `takes_plain`, it falls back to plaintext if the peer does not use TLS."""

    is_encrypted = True                 # once it has a `role`
    chosen = None                       # see greeting.Session

    def __init__(self, context: ssl.SSLContext, host: str | None,
                 takes_plain: bool = False) -> None:
        self._takes_plain, self._plain = takes_plain, False
        self._incoming, self._outgoing = ssl.MemoryBIO(), ssl.MemoryBIO()
        self._tls = context.wrap_bio(self._incoming, self._outgoing, server_side=host is None,
                                     server_hostname=host)
        self._early: list[bytes] = []           # queued until the handshake completes
        self._heard = False
        # Whether it encrypts now.  Then `seal` is costly, and can wait until the data can be sent.
        self.seals = False
        self.role: str | None = None            # the peer's, once its certificate is accepted
        self.certificate: Certificate | None = None     # likewise
        self.certificate_id: bytes | None = None        # likewise
        self.fault: str | None = None           # why this connection is unusable

    def seal(self, data: Any) -> bytes:
        """Return the bytes to send for this data, possibly none yet."""
        if self.fault is not None:
            return b''
        if self.seals:
            try:
                written = self._tls.write(data)
                while written < len(data):
                    written += self._tls.write(memoryview(data)[written:])
            except ssl.SSLError as error:
                self.fault = reason(error)
        elif self._plain:
            return bytes(data)
        else:
            self._early.append(data)
            if not self._heard:
                return self._shake_hands()
        return self._outgoing.read()

    def open(self, data: Any) -> tuple[bytes, bytes]:
        """Return `(received data, bytes to send in response)`."""
        if self.fault is not None:
            return b'', b''
        if not self.seals:
            return self._open_early(data)
        self._incoming.write(data)
        parts = []
        try:
            while part := self._tls.read(RECORD):       # a whole record
                parts.append(part)
                if not self._incoming.pending:
                    # The usual end.  Another read would cost an exception for each message.
                    return b''.join(parts), b''
            self.fault = 'the other side has closed the connection'
        except ssl.SSLWantReadError:
            pass                        # the last record is incomplete
        except ssl.SSLError as error:
            self.fault = reason(error)
        return b''.join(parts), self._outgoing.read()   # perhaps an alert

    def _open_early(self, data: Any) -> tuple[bytes, bytes]:
        """Do the work of `open` while nothing is encrypted."""
        if not self._heard:
            self._heard = True
            beginning = bytes(data[:len(MAGIC)])
            if beginning == MAGIC and self._takes_plain:
                self._plain = True
                return bytes(data), self._seal_early()
            if beginning in (MAGIC, HELLO):
                self.fault = ('the other side does not use TLS' if beginning == MAGIC else
                              'the other side uses a secret, but this side uses certificates')
                return b'', ALERT
        if self._plain:
            return bytes(data), b''
        self._incoming.write(data)
        reply = self._shake_hands()
        if not self.seals:
            return b'', reply
        opened, more = self.open(b'')   # what has followed the handshake
        return opened, reply + more

    def _shake_hands(self) -> bytes:
        """Advance the handshake, and return the bytes to send."""
        try:
            self._tls.do_handshake()
        except ssl.SSLWantReadError:
            return self._outgoing.read()
        except ssl.SSLError as error:
            self.fault = self._why_failed(error)
            return self._outgoing.read()
        self._identify_peer()
        self.seals = self.fault is None
        return self._outgoing.read() + self._seal_early()

    def _seal_early(self) -> bytes:
        early = b''.join(self._early)
        self._early = []
        return self.seal(early)

    def _why_failed(self, error: ssl.SSLError) -> str:
        return reason(error)

    def _identify_peer(self) -> None:
        """Set `role` or `fault`, after a successful handshake."""
        try:
            shown = self._tls.getpeercert() or {}
            self.certificate, self.role = certificate_of(shown), role_of(shown)
            self.certificate_id = validity.certificate_id(self._tls.getpeercert(True) or b'')
        except (ValueError, ssl.SSLError) as error:     # its CA may not have parsed it
            self.fault = 'cannot read the other side\'s certificate: %s' % error


def role_of(certificate: Any) -> str:
    return role_among(str(value) for part in certificate.get('subject', ()) for name, value in part
                      if name == 'organizationalUnitName')


def certificate_of(shown: Any) -> Certificate | None:
    if not shown:
        return None
    names = [str(value) for part in shown.get('subject', ()) for name, value in part
             if name == 'commonName']
    start, end = [max(0, ssl.cert_time_to_seconds(shown[key])) for key in ('notBefore', 'notAfter')]
    return Certificate(names[0][:limits.MAX_NAME] if names else 'unnamed', start, end)


def reason(error: ssl.SSLError) -> str:
    """Describe what went wrong, and on which side."""
    if isinstance(error, ssl.SSLCertVerificationError):
        return REFUSED + error.verify_message
    words = (error.reason or str(error)).lower().replace('_', ' ')
    _, alert, text = words.partition(' alert ')
    return 'TLS: the other side refused the connection: %s' % text if alert else 'TLS: %s' % words


class Secured(Connection):
    """A connection with TLS or a secret.  Queued frames are sealed only when sent, so a broadcast
    is in memory once, and small frames are sealed together.

    The caller sends nothing before it has the listener's first bytes.  A node older than 2.9 exits
    if a preamble that it refuses arrives together with the end of the TLS handshake."""

    __slots__ = '_session', '_certified', '_frames', '_withheld'

    def __init__(self, number: int, socket: Any, session: Session, accepted: Any = None) -> None:
        self._session = session
        self._certified = False         # whether the node was notified
        self._frames: deque[Any] = deque()      # to be sealed, and sent after `output`
        self._withheld: list[Any] | None = None if accepted is None else []
        super().__init__(number, socket, accepted)
        if self.outgoing:
            Connection.send(self, session.seal(b''))        # begins the handshake

    def send(self, data: Any) -> None:
        if self._withheld is not None:
            self._withheld.append(data)
        elif not self._session.seals:
            data = self._session.seal(data)
            if data:
                super().send(data)
        elif not self._broken:
            self._frames.append(data)
            self.queued += len(data)

    def flush(self) -> None:
        frames = self._frames
        if self.output:
            super().flush()
        while frames and not self.output:
            piece = frames.pop() if self.queued <= RECORD and len(frames) == 1 else (
                self._next_piece())
            sealed = self._session.seal(piece)
            self.output.append(sealed)
            self.queued += len(sealed) - len(piece)
            super().flush()

    def send_now(self, frame: bytes) -> bool:
        if not self.queued and len(frame) <= PIECE and self._withheld is None:
            return Connection.send_now(self, self._session.seal(frame))
        self.send(frame)
        return False

    def _next_piece(self) -> Any:
        frames, taken, size = self._frames, [], 0
        while frames and size < PIECE:
            frame = frames.popleft()
            if len(frame) > PIECE - size:
                whole = memoryview(frame)
                frames.appendleft(whole[PIECE - size:])
                frame = whole[:PIECE - size]
            taken.append(frame)
            size += len(frame)
        return taken[0] if len(taken) == 1 else b''.join(taken)

    def frames(self) -> Any:
        return chain(self.output, self._frames)

    @property
    def waits(self) -> int:
        return super().waits + limits.FRAME_OVERHEAD * len(self._frames)

    def _break(self) -> None:
        self._frames.clear()
        super()._break()

    def received(self, data: Any) -> Any:
        opened, reply = self._session.open(data)
        if reply:
            super().send(reply)
        if opened and self._withheld is not None:
            withheld, self._withheld = self._withheld, None
            for frame in withheld:
                self.send(frame)
        elif opened and not reply and self._session.fault is None:
            return Connection.received(self, opened)
        self.decoder.feed(opened)       # `happened` is asked, and what is to be sent goes out
        return None

    def happened(self, now: float) -> Any:
        happened, fault = super().happened(now)
        if not self._certified and self._session.role is not None:
            self._certified = True
            self._session = self._session.chosen or self._session
            certified = Certified(self.number, self._session.role, self._session.certificate,
                                  self._session.certificate_id, not self._session.is_encrypted)
            happened = [(now, certified), *happened]
        if fault is None and not self.held:     # data received before the fault still counts
            fault = self._session.fault
        return happened, fault
