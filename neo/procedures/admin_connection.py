"""How neoctl reaches the cluster: admin node addresses and credentials."""
import time
from argparse import Namespace
from typing import Any

from ..cluster.addresses import advertisable, parse
from ..configuration import option_values
from ..configuration.client_options import LOOPBACK, admins, connection_settings
from ..configuration.option_sources import (CREDENTIALS, SECRET, TLS, Setting, Settings,
                                            command_line, host_of)
from ..configuration.options import ADMIN, BIND
from ..runtime.ask import TIMEOUT, NoAnswer, ask, choose
from ..runtime.security.protection import Protection, protection
from ..runtime.security.tls import Certificates

# Seconds for a request near the time limit, once an admin node has answered.  Cutting it short
# would blame that node, and hide what the command was waiting for.
LAST_REQUEST = 2.0


def settings_of(options: Namespace, *more: str) -> Settings:
    """Read the settings, only once: the file may be a pipe."""
    if 'settings' not in options:
        options.settings = _read(options, *more)
    settings: Settings = options.settings
    return settings


def _read(options: Namespace, *more: str) -> Settings:
    own = command_line(options, CREDENTIALS)
    if options.address is not None:
        own['admin'] = Setting(options.address, '--address')
        if SECRET in own or own.keys() >= {*TLS}:       # nothing is missing
            return Settings(host_of(options.hostname), own)
    return connection_settings(options, 'admin', own, *more)


def admin_addresses(options: Namespace) -> list[tuple[str, int]]:
    return settings_of(options).value('admin', admins) or admins(BIND[ADMIN])


def tls_files(options: Namespace) -> dict[str, Any]:
    """Return the keyword arguments of `protection`."""
    settings = settings_of(options)
    return {key.replace('-', '_'): settings.value(key, str) for key in CREDENTIALS}


def admin_protection(options: Namespace) -> Protection:
    """Return the credentials for admin nodes.  One that listens on all addresses is reached through
    the loopback interface, which also works behind NAT, and is certified for its advertised
    host."""
    settings, secured = settings_of(options), protection(**tls_files(options))
    if isinstance(secured, Certificates) and (text := settings.value('advertise', advertisable)):
        bound = settings.value('admin', option_values.admin_addresses) or ()
        secured.names = {LOOPBACK[host]: parse(text, 0)[0] for host, _ in bound if host in LOOPBACK}
    return secured


class Admins:
    """A callable that sends a request and returns the answer, or raises NoAnswer.  It uses an
    address that responds, and chooses again after a failure.  `timeout` limits all requests
    together; if it is None, each has TIMEOUT."""

    def __init__(self, addresses: list[tuple[str, int]], timeout: float | None,
                 certificates: Any) -> None:
        self._addresses, self._certificates = addresses, certificates
        self.until = None if timeout is None else time.monotonic() + timeout
        self._chosen: tuple[str, int] | None = None
        self._least_timeout = .1

    def __call__(self, request: Any) -> Any:
        if self._chosen is None and len(self._addresses) > 1:
            self._chosen = choose(self._addresses, self._timeout(), self._certificates)
        try:
            answer = ask(self._chosen or self._addresses[0], request, self._timeout(),
                         self._certificates)
        except NoAnswer:
            self._chosen = None
            raise
        self._least_timeout = LAST_REQUEST
        return answer

    def _timeout(self) -> float:
        if self.until is None:
            return TIMEOUT
        return max(self._least_timeout, round(self.until - time.monotonic(), 1))
