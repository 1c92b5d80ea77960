"""The file with the shared secrets (docs/security.md, "A shared secret")."""
import logging
import os
import re
from collections.abc import Callable

from ...cluster.nodes.roles import CLIENT, MONITOR, NODE, OPERATOR, READER
from ...saved_files import EncodingError, normalized
from . import greeting, tls
from .psk import Known

SHORTEST = 16                   # bytes; one recorded handshake lets anyone test guesses
# Nodes know all secrets, so they share one role.  The most privileged role comes first.
ROLES = NODE, OPERATOR, CLIENT, READER, MONITOR
# Pasted text may begin with invisible characters, or with a terminal's color codes.
COMMENT = re.compile(r'([\s\u200b-\u200f\u2060\ufeff]|\x1b\[[0-9;]*m)*#')


class SecretError(Exception):
    """The file is unusable.  The one-line message says why, without quoting the file."""


def read(path: str) -> Known:
    """Return {role: secrets} from lines of `ROLE: SECRET`; a line without a colon is for nodes."""
    try:
        with open(path, 'rb') as file:
            data = normalized(file.read())
    except OSError as error:
        raise SecretError('%s: %s' % (path, error.strerror)) from None
    except EncodingError as error:
        raise SecretError('%s: %s' % (path, error)) from None
    lines = data.splitlines()
    if _is_one_secret(lines):
        known = {NODE: [lines[0].strip()]}
    else:
        known = _parse(path, [b'' if COMMENT.match(line.decode(errors='replace')) else line
                              for line in lines])
    if not known and data.strip():
        raise SecretError('%s: the file contains no secret, only comments. Write `node: ` before a'
                          ' secret that begins with #' % path)
    if not known:
        raise SecretError('%s: the file contains no secret' % path)
    for secrets in known.values():
        if any(len(secret) < SHORTEST for secret in secrets):
            raise SecretError('%s: a secret needs %d characters or more: try `openssl rand -hex'
                              ' 16`' % (path, SHORTEST))
    return known


def _is_one_secret(lines: list[bytes]) -> bool:
    """Return whether the file is just a password, which a generator may give a `:` or a `#`."""
    if len(lines) != 1 or not lines[0].strip():
        return False
    if COMMENT.match(lines[0].decode(errors='replace')) and b' ' in lines[0].strip():
        return False                    # the comment of a template, which anybody may know
    name, colon, _ = lines[0].partition(b':')
    return not colon or name.strip().decode(errors='replace') not in ROLES


def _parse(path: str, lines: list[bytes]) -> Known:
    known: Known = {}
    for number, line in enumerate(lines, 1):
        name, colon, secret = line.strip().partition(b':')
        role = name.strip().decode(errors='replace') if colon else NODE
        secret = (secret if colon else name).strip()
        if secret or colon:
            if role not in ROLES:       # a mistyped role must not become the node role
                raise SecretError('%s: line %d does not begin with one of these roles: %s. Write'
                                  ' the role before a secret that has a colon'
                                  % (path, number, ', '.join(ROLES)))
            known.setdefault(role, []).append(secret)
    return known


def _claimed(known: Known) -> str:
    """Return the role that a caller with these secrets claims: the most privileged one."""
    return next(role for role in ROLES if role in known)


class Secrets:
    """The secrets of this process.  New connections use the file's current content, or the previous
    content if that is unusable."""

    connects = True                     # outgoing connections use it, as in Certificates

    def __init__(self, path: str) -> None:
        self._path = os.path.abspath(path)
        self._known = read(self._path)
        self._problem = ''

    @property
    def role(self) -> str:
        return _claimed(self._known)

    def reload(self, log: Callable[[int, str], None]) -> None:
        try:
            self._known = read(self._path)
            self._problem = ''
        except SecretError as error:
            if str(error) != self._problem:
                self._problem = str(error)
                log(logging.WARNING, 'cannot load the new secret: %s' % error)

    def session(self, host: str | None,
                log: Callable[[int, str], None] = lambda level, message: None,
                with_certificates: Callable[[], tls.Session] | None = None) -> greeting.Session:
        """Return the session for a new connection, outgoing to `host` or incoming."""
        self.reload(log)
        known = self._known             # another thread may load a file with other roles
        if host is None:
            return greeting.Session(known, None, with_certificates)
        return greeting.Session(known, _claimed(known))

    def warning(self, host: str, kind: int) -> str | None:
        """Unlike a certificate, a secret suits every address and never expires."""
        return None

    def warnings(self, host: str, kind: int) -> list[str]:
        return []
