"""How neoctl reaches the cluster: admin node addresses and credentials."""
import os
import time
from argparse import Namespace
from typing import Any

from ...cluster.addresses import parse
from ...cluster.quotes_and_comments import understood
from ...runtime.ask import TIMEOUT, NoAnswer, ask, choose
from ..options import ADMIN, ADMIN_PORT, BIND, KEYS, UsageError, read_section

FILES = 'ca', 'cert', 'key', 'secret_file'


def admin_addresses(options: Namespace) -> list[tuple[str, int]]:
    text = options.address
    if text is None and options.file is not None:
        keys, *_ = read_section(options.file, options.section, 'admin', KEYS)
        text = keys.get('bind')
    elif text is None:
        text = os.environ.get('NEO_ADMIN')
    try:
        found = understood(_parse_all, text or BIND[ADMIN])
    except ValueError as e:
        raise UsageError(e)
    return [({'0.0.0.0': '127.0.0.1', '::': '::1'}.get(host, host), port) for host, port in found]


def _parse_all(text: str) -> list[tuple[str, int]]:
    return [parse(part.strip(), ADMIN_PORT) for part in text.split(',')]


class Admins:
    """A callable that sends a request and returns the answer, or raises NoAnswer.  It uses an
    address that responds, and chooses again after a failure.  `timeout` limits all requests
    together; if it is None, each has TIMEOUT."""

    def __init__(self, addresses: list[tuple[str, int]], timeout: float | None,
                 certificates: Any) -> None:
        self._addresses, self._certificates = addresses, certificates
        self.until = None if timeout is None else time.monotonic() + timeout
        self._chosen: tuple[str, int] | None = None

    def __call__(self, request: Any) -> Any:
        if self._chosen is None and len(self._addresses) > 1:
            self._chosen = choose(self._addresses, self._timeout(), self._certificates)
        try:
            return ask(self._chosen or self._addresses[0], request, self._timeout(),
                       self._certificates)
        except NoAnswer:
            self._chosen = None
            raise

    def _timeout(self) -> float:
        if self.until is None:
            return TIMEOUT
        return max(.1, round(self.until - time.monotonic(), 1))


def tls_files(options: Namespace) -> dict[str, Any]:
    """Return {name in FILES: path} from the command line, or else from the admin section, or from
    the environment that neosimple sets for its COMMAND."""
    found = {name: getattr(options, name) for name in FILES}
    if options.file is not None and not any(found.values()):
        keys, *_ = read_section(options.file, options.section, 'admin', KEYS)
        found = {name: keys.get(name.replace('_', '-')) for name in FILES}
    elif options.address is None and 'NEO_ADMIN' in os.environ and not any(found.values()):
        found = {name: os.environ.get('NEO_' + name.upper()) for name in FILES}
    return found
