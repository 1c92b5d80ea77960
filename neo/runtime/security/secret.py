"""Authentication with a shared secret (docs/security.md, "A shared secret").

Each side first sends a random nonce.  The caller then proves that it knows the secret, with a keyed
digest of both nonces, and the listener does the same.  The traffic that follows is neither
encrypted nor protected against tampering.
"""
import hmac
import logging
import os
import re
from collections.abc import Callable, Iterator
from contextlib import suppress
from typing import Any

from ...cluster.nodes.roles import CLIENT, MONITOR, NODE, OPERATOR, READER
from ...protocol.versions import HELLO, MAGIC, is_tls
from ...saved_files import normalized, spellings

RANDOM, PROOF = 32, 32          # bytes
SHORTEST = 16                   # bytes; a caller learns enough to brute-force a shorter secret
# Nodes know all secrets, so they share one role.  A role is sent as its position here.
ROLES = NODE, OPERATOR, CLIENT, READER, MONITOR
UNKNOWN = 255                   # as a role: the peer's secret is unknown here
# Pasted text may begin with invisible characters, or with a terminal's color codes.
COMMENT = re.compile(r'([\s\u200b-\u200f\u2060\ufeff]|\x1b\[[0-9;]*m)*#')

Known = dict[str, list[bytes]]


class SecretError(Exception):
    """The file is unusable.  The one-line message says why, without quoting the file."""


def read(path: str) -> Known:
    """Return {role: secrets} from lines of `ROLE: SECRET`; a line without a colon is for nodes."""
    return _secrets(path, _content(path))


def _content(path: str) -> bytes:
    try:
        with open(path, 'rb') as file:
            return file.read()
    except OSError as error:
        raise SecretError('%s: %s' % (path, error.strerror)) from None


def _secrets(path: str, data: bytes) -> Known:
    lines = [b'' if COMMENT.match(line.decode(errors='replace')) else line
             for line in normalized(data).splitlines()]
    known = _parse(path, lines)
    if not known:
        raise SecretError('%s: the file contains no secret' % path)
    literal = _literal(data)
    for role, secrets in known.items():
        if any(len(_spelling(secret, literal.get(role, []))) < SHORTEST for secret in secrets):
            raise SecretError('%s: a secret needs %d characters or more: try `openssl rand -hex'
                              ' 16`' % (path, SHORTEST))
    return known


def _parse(path: str, lines: list[bytes]) -> Known:
    known: Known = {}
    for number, line in enumerate(lines, 1):
        name, colon, secret = line.strip().partition(b':')
        role = name.strip().decode(errors='replace') if colon else NODE
        secret = (secret if colon else name).strip()
        if (secret or colon) and not name.startswith(b'#'):
            if role not in ROLES:       # a mistyped role must not become the node role
                raise SecretError('%s: line %d does not begin with one of these roles: %s' % (
                    path, number, ', '.join(ROLES)))
            known.setdefault(role, []).append(secret)
    return known


def _literal(data: bytes) -> Known:
    """Return the secrets as NEO 2.2 reads them, without decoding; none if it refuses the file."""
    with suppress(SecretError):
        known = _parse('', data.splitlines())
        if all(len(secret) >= SHORTEST for secrets in known.values() for secret in secrets):
            return known
    return {}


def _spelling(secret: bytes, literal: list[bytes]) -> bytes:
    """Return the one of the `literal` secrets that stands for this secret, or else the secret."""
    for written in literal:
        # The newline completes a line of big-endian UTF-16.
        if secret in (normalized(written).strip(), normalized(written + b'\n').strip()):
            return written
    return secret


def _load(path: str) -> tuple[Known, str | None]:
    """Return the secrets for handshakes, and a warning.  A caller proves only one secret, so it
    uses the spelling that NEO 2.2 expects with the same file.  Later releases accept them all."""
    data = _content(path)
    literal = _literal(data)
    known = {}
    for role, secrets in _secrets(path, data).items():
        known[role] = [_spelling(secret, literal.get(role, [])) for secret in secrets] + secrets
    if all(secret in known.get(role, []) for role in literal for secret in literal[role]):
        return known, None
    return known, ('%s: NEO 2.2 takes a comment or an empty line of this file for a secret, which'
                   ' this node refuses: on all machines, save it as UTF-8 without a byte order mark'
                   % path)


def _claimed(known: Known) -> str:
    """Return the role that a caller with these secrets claims: the most privileged one."""
    return next(role for role in ROLES if role in known)


class Secrets:
    """The secrets of this process.  New connections use the file's current content, or the previous
    content if that is unusable."""

    connects = True                     # outgoing connections use it, as in Certificates

    def __init__(self, path: str) -> None:
        self._path = os.path.abspath(path)
        self._known, self._warning = _load(self._path)
        self._problem = ''

    @property
    def role(self) -> str:
        return _claimed(self._known)

    def reload(self, log: Callable[[int, str], None]) -> None:
        try:
            self._known, self._warning = _load(self._path)
            self._problem = ''
        except SecretError as error:
            if str(error) != self._problem:
                self._problem = str(error)
                log(logging.WARNING, 'cannot load the new secret: %s' % error)

    def session(self, host: str | None,
                log: Callable[[int, str], None] = lambda level, message: None) -> 'Session':
        """Return the session for a new connection, outgoing to `host` or incoming."""
        self.reload(log)
        return Session(self._known, host is not None)

    def warning(self, host: str, kind: int) -> str | None:
        """Return why peers with the same file may be refused, whatever this node's address."""
        return self._warning

    def warnings(self, host: str, kind: int) -> list[str]:
        """Return the `warning` as a list."""
        return [self._warning] if self._warning else []


class Session:
    """One connection's handshake, with the interface of a TLS session."""

    def __init__(self, known: Known, calls: bool) -> None:
        self._known, self._calls = known, calls
        self._own = _claimed(known)
        self._random = os.urandom(RANDOM)
        self._theirs: bytes | None = None       # the peer's greeting
        self._greeted = False
        self._early: list[bytes] | None = []    # queued until both sides are authenticated
        self._came = b''
        self.role: str | None = None            # the peer's, once it is authenticated
        self.certificate = self.certificate_id = None   # a secret does not expire
        self.fault: str | None = None           # why this connection is unusable

    seals = False                   # sealing is free

    def seal(self, data: Any) -> bytes:
        """Return the bytes to send for this data, possibly none yet."""
        if self._early is None:
            return bytes(data)
        self._early.append(data)
        return self._greet()

    def open(self, data: Any) -> tuple[bytes, bytes]:
        """Return `(received data, bytes to send in response)`."""
        if self._early is None or self.fault is not None:
            return (b'' if self.fault else bytes(data)), b''
        self._came += data
        reply = self._greet()
        if self._theirs is None:
            if not HELLO.startswith(self._came[:len(HELLO)]):
                self.fault = ('the other side has no secret' if self._came.startswith(MAGIC) else
                              'the other side uses certificates, but this side uses a secret'
                              if is_tls(self._came) else
                              'the other side does not authenticate with a secret')
                return b'', reply
            if len(self._came) < len(HELLO) + RANDOM:
                return b'', reply
            self._theirs = self._came[len(HELLO):len(HELLO) + RANDOM]
            self._came = self._came[len(HELLO) + RANDOM:]
            if self._calls:
                reply += self._proof(self._own, self._known[self._own][0], True)
        if len(self._came) < 1 + PROOF:
            return b'', reply
        role, proof, rest = self._came[0], self._came[1:1 + PROOF], self._came[1 + PROOF:]
        name = ROLES[role] if role < len(ROLES) else ''
        if self._calls and name != self._own:
            name = ''                   # a node knows the secret that it was called with
        secret = next((secret for secret in self._accepted(name) if hmac.compare_digest(
            self._proof(name, secret, not self._calls)[1:], proof)), None)
        if secret is None:
            if role == UNKNOWN:
                self.fault = 'the other side has a different secret'
                own = self._known[self._own][0]
                if self._calls and normalized(own) != own:
                    self.fault += '; save the secret file here as UTF-8 without a byte order mark'
                return b'', reply
            self.fault = 'the other side has a different secret%s' % (name and ' as ' + name)
            return b'', reply + bytes([UNKNOWN]) + bytes(PROOF)
        if not self._calls:
            reply += self._proof(name, secret, False)
        self.role = NODE if self._calls else name
        early, self._early, self._came = self._early, None, b''
        return rest, reply + b''.join(early)

    def resume(self, greeting: bytes) -> None:
        """Use the nonce that another process has sent on this connection."""
        self._random = greeting[len(HELLO):]

    def _accepted(self, role: str) -> Iterator[bytes]:
        for secret in self._known.get(role, ()):
            yield from spellings(secret)

    def _greet(self) -> bytes:
        if self._greeted:
            return b''
        self._greeted = True
        return HELLO + self._random

    def _proof(self, role: str, secret: bytes, calls: bool) -> bytes:
        """Return the caller's or the listener's proof.  They differ, so neither can be replayed."""
        assert self._theirs is not None
        numbers = self._random + self._theirs if calls == self._calls else (
            self._theirs + self._random)
        return bytes([ROLES.index(role)]) + hmac.digest(
            secret, (b'calls' if calls else b'called') + role.encode() + numbers, 'sha256')
