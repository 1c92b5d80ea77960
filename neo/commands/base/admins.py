"""How neoctl reaches the cluster: admin node addresses and credentials."""
import sys
import time
from argparse import Namespace
from collections.abc import Iterable
from typing import Any

from ...cli.identity import configured_masters, masters_of, overlap
from ...cluster.addresses import advertisable, is_wildcard, parse, parse_masters, readable
from ...cluster.formatting import printable
from ...cluster.quotes_and_comments import plain
from ...configuration import option_values
from ...configuration.client_options import LOOPBACK, admins, connection_settings
from ...configuration.option_sources import (CREDENTIALS, SECRET, TLS, Setting, Settings,
                                             command_line, environment, host_of)
from ...configuration.options import ADMIN, BIND, UsageError
from ...protocol.packets import DescribeCluster
from ...protocol.wording import setting
from ...runtime.ask import TIMEOUT, NotReady, ask, choose
from ...runtime.security.protection import Protection, protection
from ...runtime.security.tls import Certificates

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


def cluster_names(options: Namespace) -> tuple[Setting | None, set[Setting]]:
    """Return the cluster name that an admin node must have, and those that it should have."""
    settings = settings_of(options)
    layers = settings, environment(['cluster'], settings.host.text)
    names = {layer['cluster'] for layer in layers if 'cluster' in layer and layer['cluster'].text}
    if options.file is None or options.address is not None:
        return None, names
    return next((name for name in names if not name.is_variable), None), names


def required_masters(options: Namespace) -> Setting | None:
    """Return the file's `masters`, unless -a names the cluster.  Call it before `settings_of`."""
    if options.address is not None:
        return None
    settings = settings_of(options, 'masters')
    found = settings.get('masters')
    if found is None or found.is_variable or not found.text:
        return None
    return found._replace(text=' '.join(map(readable, settings.value('masters', parse_masters))))


class Admins:
    """A callable that sends a request and returns the answer, or raises NoAnswer.  It uses an
    address that responds, and chooses again after a failure.  `timeout` limits all requests
    together; if it is None, each has TIMEOUT.

    It raises UsageError rather than use another cluster than the `required` one, by default the
    first that it sees, or one that has none of the `masters`.  Unless the command `destroys` data,
    those in the admin node's configuration count too.  It warns about each `expected` name that
    differs."""

    def __init__(self, addresses: list[tuple[str, int]], timeout: float | None, certificates: Any,
                 required: Setting | None = None, expected: Iterable[Setting] = (),
                 masters: Setting | None = None, destroys: bool = False) -> None:
        self._addresses, self._certificates = list(addresses), certificates
        self.until = None if timeout is None else time.monotonic() + timeout
        self._chosen: tuple[str, int] | None = None
        self._least_timeout = .1
        self._required = required
        self._expected = sorted(expected)
        self._masters = masters
        self._destroys = destroys
        self._identified: set[tuple[str, int]] = set()      # admin nodes with one of those masters

    def __call__(self, request: Any) -> Any:
        is_description = type(request) is DescribeCluster
        must_check = self._required or self._expected or len(self._addresses) > 1
        if self._masters and self._chosen not in self._identified and not is_description:
            reason = self(DescribeCluster()).reason
            if self._chosen not in self._identified:        # it knows no master yet
                raise NotReady(reason)
        if self._chosen is None and must_check and not is_description:
            self(DescribeCluster())     # only this answer has the cluster name
        if self._chosen is None and len(self._addresses) > 1:
            self._chosen = choose(self._addresses, self._timeout(), self._certificates)
        address = self._chosen or self._addresses[0]
        self._chosen = None
        answer = ask(address, request, self._timeout(), self._certificates)
        if is_description and not self._admit(address, answer):
            return self(request)
        self._chosen = address
        self._least_timeout = LAST_REQUEST
        return answer

    def separately(self) -> dict[tuple[str, int], 'Admins']:
        """Return for each address a callable that uses no other, with the same time limit."""
        result = {}
        for address in self._addresses:
            single = Admins([address], None, self._certificates, self._required, self._expected,
                            self._masters, self._destroys)
            single.until = self.until
            result[address] = single
        return result

    def _admit(self, address: tuple[str, int], description: DescribeCluster.Answer) -> bool:
        """Return whether to use this admin node.  If not, forget its address."""
        cluster = description.cluster
        required = self._required or Setting(cluster, 'where this command began')
        other_name = _mismatch(address, cluster, required)
        if refusal := other_name or self._identify(address, description):
            if len(self._addresses) == 1:
                raise UsageError(refusal + (': correct the address or the name' if other_name else
                                            ': correct the file, or choose that cluster with -a'))
            print('neoctl: warning: %s, and is not used' % refusal, file=sys.stderr)
            self._addresses.remove(address)
            return False
        self._required = required
        while self._expected:
            if warning := _mismatch(address, cluster, self._expected.pop()):
                print('neoctl: warning: ' + warning, file=sys.stderr)
        return True

    def _identify(self, address: tuple[str, int], description: DescribeCluster.Answer) -> str:
        """Return a refusal, or ''.  One match is enough: the command may drop that master."""
        masters = masters_of(description)
        if not self._masters or not masters or address in self._identified:
            return ''
        wanted = parse_masters(self._masters.text)
        accepted = list(masters)
        if not self._destroys:          # a previous master's address may have gone to staging
            accepted += configured_masters(description, address)
        if not overlap(accepted, wanted):
            text = printable('the admin node at %s belongs to a cluster with the masters %s, not %s'
                             ' (%s)' % (readable(address), ' '.join(map(readable, masters)),
                                        self._masters.text, self._masters.source))
            host, port = masters[0]     # only a single master may leave its host unknown
            if not is_wildcard(host) or port not in [port for _, port in wanted]:
                return text
            print('neoctl: warning: %s. To have this verified, set %s for the master'
                  % (text, setting('advertise')), file=sys.stderr)
        self._identified.add(address)
        return ''

    def _timeout(self) -> float:
        if self.until is None:
            return TIMEOUT
        return max(self._least_timeout, round(self.until - time.monotonic(), 1))


def _mismatch(address: tuple[str, int], cluster: str, name: Setting) -> str:
    if cluster in (name.text, plain(name.text)):
        return ''
    return printable('the admin node at %s belongs to cluster %s, not to %s (%s)' % (
        readable(address), cluster, name.text, name.source))
