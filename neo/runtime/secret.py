"""Connections between those who know a secret (docs/security.md, "A shared secret").

Each side begins with a number that nobody can foresee.  Who has called then proves that it knows
the secret, with a checksum of both numbers that is made with it; after that, the other one does.
What follows goes as it is: nothing is encrypted, nor protected against changes on the way.
"""
import hmac
import logging
import os
from collections.abc import Callable
from typing import Any

from ..cluster.roles import CLIENT, NODE, OPERATOR, READER
from ..protocol.versions import HELLO, MAGIC, is_tls

RANDOM, PROOF = 32, 32          # bytes
SHORTEST = 16                   # bytes of a secret: who calls hears enough to try short ones
ROLES = NODE, OPERATOR, CLIENT, READER      # all nodes know all secrets: there is one for them
UNKNOWN = 255                   # a role: the secret of the other side is not known here

Known = dict[str, list[bytes]]


class SecretError(Exception):
    """The file can't be used; the message says why, in one line, and nothing of what is in it."""


def read(path: str) -> Known:
    """{role: secrets}, of `ROLE: SECRET` in each line; one without a colon is that of nodes."""
    try:
        with open(path, 'rb') as file:
            lines = file.read().splitlines()
    except OSError as error:
        raise SecretError('%s: %s' % (path, error.strerror)) from None
    known: Known = {}
    for number, line in enumerate(lines, 1):
        name, colon, secret = line.strip().partition(b':')
        role = name.strip().decode(errors='replace') if colon else NODE
        secret = (secret if colon else name).strip()
        if (secret or colon) and not name.startswith(b'#'):
            if role not in ROLES:       # a mistyped role must not be that of a node
                raise SecretError('%s: line %d does not begin with one of these roles: %s' % (
                    path, number, ', '.join(ROLES)))
            if len(secret) < SHORTEST:
                raise SecretError('%s: a secret needs %d characters or more: try `openssl rand -hex'
                                  ' 16`' % (path, SHORTEST))
            known.setdefault(role, []).append(secret)
    if not known:
        raise SecretError('%s: the file contains no secret' % path)
    return known


class Secrets:
    """Of this process.  New connections use what is in the file by then, or what was there before,
    if that is of no use."""

    connects = True                     # with it: as Certificates

    def __init__(self, path: str) -> None:
        self._path = os.path.abspath(path)
        self._known = read(self._path)
        self._trouble = ''

    def look_again(self, log: Callable[[int, str], None]) -> None:
        """Use what is in the file now."""
        try:
            self._known, self._trouble = read(self._path), ''
        except SecretError as error:
            if str(error) != self._trouble:
                self._trouble = str(error)
                log(logging.WARNING, 'cannot load the new secret: %s' % error)

    def session(self, host: str | None,
                log: Callable[[int, str], None] = lambda level, message: None) -> 'Session':
        """Of a new connection: to this host, or from somebody."""
        self.look_again(log)
        return Session(self._known, host is not None)

    def doubt(self, host: str, kind: int) -> None:
        """As Certificates: nothing depends on where a node listens."""


class Session:
    """Of one connection, as that of TLS: `seal` gives what to send, `open` what has come."""

    def __init__(self, known: Known, calls: bool) -> None:
        self._known, self._calls = known, calls
        # Who calls is what it can be at most.
        self._own = next(role for role in ROLES if role in known)
        self._random = os.urandom(RANDOM)
        self._theirs: bytes | None = None       # what the other side begins with
        self._greeted = False
        self._early: list[bytes] | None = []    # what waits until both have proven it
        self._came = b''
        self.role: str | None = None            # of the other side, once that has proven it
        self.fault: str | None = None           # why this connection is of no use

    seals = False                   # it costs nothing

    def seal(self, data: Any) -> bytes:
        """What to send for that, maybe nothing yet."""
        if self._early is None:
            return bytes(data)
        self._early.append(data)
        return self._greet()

    def open(self, data: Any) -> tuple[bytes, bytes]:
        """`(what the other side has sent, what to send because of it)`."""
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
        secret = next((secret for secret in self._known.get(name, ()) if hmac.compare_digest(
            self._proof(name, secret, not self._calls)[1:], proof)), None)
        if secret is None:
            if role == UNKNOWN:
                self.fault = 'the other side has a different secret'
                return b'', reply
            self.fault = 'the other side has a different secret%s' % (name and ' as ' + name)
            return b'', reply + bytes([UNKNOWN]) + bytes(PROOF)
        if not self._calls:
            reply += self._proof(name, secret, False)
        self.role = NODE if self._calls else name
        early, self._early, self._came = self._early, None, b''
        return rest, reply + b''.join(early)

    def _greet(self) -> bytes:
        if self._greeted:
            return b''
        self._greeted = True
        return HELLO + self._random

    def _proof(self, role: str, secret: bytes, calls: bool) -> bytes:
        """Of who calls, or of who was called: neither can give back what it has heard."""
        assert self._theirs is not None
        numbers = self._random + self._theirs if calls == self._calls else (
            self._theirs + self._random)
        return bytes([ROLES.index(role)]) + hmac.digest(
            secret, (b'calls' if calls else b'called') + role.encode() + numbers, 'sha256')
