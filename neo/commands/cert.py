"""`neoctl cert`: a certificate authority (CA) and certificates, for sites without their own."""
from argparse import SUPPRESS
from datetime import datetime, timezone
from pathlib import Path
from typing import TYPE_CHECKING, Any

from ..cli.tables import aligned, with_dashes
from ..cluster.formatting import count
from ..cluster.nodes.roles import CLIENT, MONITOR, NODE, NODES, OPERATOR, READER
from ..configuration.conf_syntax import UsageError
from ..configuration.option_values import CERTIFICATES
from .base.arguments import argument, flag, up_to
from .base.command import Command, Output, Result

if TYPE_CHECKING:
    from ..configuration.certificates import Entry

AUTHORITY_LIFETIME = 20 * 365   # days
LIFETIME = 2 * 365
LONGEST_LIFETIME = 36500


def _validity(default: int) -> Any:
    return argument('--days', type=up_to(LONGEST_LIFETIME, 'number of days'), metavar='N',
                    default=default,
                    help='how long the certificate is valid (default: %d)' % default)


class CertCommand(Command):
    json: bool | None = argument('--json', action='store_true', default=SUPPRESS, help='print JSON')
    directory: Path = argument('--dir', type=Path, metavar='DIR', default=CERTIFICATES,
                               help='certificate directory (default: ./%s)' % CERTIFICATES)

    def run(self) -> Output:
        try:
            from ..configuration import certificates    # noqa: F401
        except ImportError:
            raise UsageError('`neoctl cert` needs cryptography 42 or later: pip install'
                             ' cryptography') from None
        try:
            return self.act(datetime.now(timezone.utc))
        except OSError as error:
            raise UsageError('%s: %s' % (error.filename or self.directory, error.strerror))

    def act(self, now: datetime) -> Output:
        raise NotImplementedError


class CertInit(CertCommand):
    name = 'cert init'
    help = 'create the certificate authority (CA) that signs all certificates of a cluster'
    details = """All nodes and clients need `ca.crt`, and need it again after `--renew`. Keep
        `ca.key` secret: anyone who has it can issue certificates for your cluster.

        The `cert` commands need the `tls` extra, but no cluster. No certificate outlives the CA.
        Each `NAME.key` must belong to the user that runs the process."""

    days: int = _validity(AUTHORITY_LIFETIME)
    renew: bool = flag('--renew',
                       help="extend the CA's validity. Certificates that it signed remain valid")

    def act(self, now: datetime) -> Output:
        from ..configuration.certificates import init
        return init(self.directory, self.days, self.renew, now)


class Issue(CertCommand):
    """A command that creates a certificate for its `holder`."""

    days: int = _validity(LIFETIME)
    renew: bool = flag('--renew', help='replace the certificate and its key')
    holder: str = argument(metavar='NAME')

    def issue(self, role: str, hosts: list[str], now: datetime) -> str:
        from ..configuration.certificates import issue
        return issue(self.directory, self.holder, role, hosts, self.days, self.renew, now)


class CertNode(Issue):
    name = 'cert node'
    help = 'create a certificate for a master, storage or admin node'
    details = """A renewal keeps the role unless you give another."""

    renew: bool = flag(
        '--renew', help='replace the certificate and its key. Without --host, the hosts are kept')
    hosts: list[str] = argument(
        '--host', action='append', metavar='HOST', default=[], help='name or IP address by which'
        ' others connect to it; can be repeated (default: localhost)')
    role: str | None = argument('--role', choices=NODES[1:],
                                help='the only kind of node that may use it (default: all three)')

    def act(self, now: datetime) -> Output:
        return self.issue(self.role or NODE, self.hosts, now)


class CertClient(Issue):
    name = 'cert client'
    help = 'create a certificate for a client'
    details = """It does not authorize administration. A renewed read-only certificate stays
        read-only."""

    read_only: bool = flag('--read-only', help='do not allow this client to write')

    def act(self, now: datetime) -> Output:
        return self.issue(READER if self.read_only else CLIENT, [], now)


class CertOperator(Issue):
    name = 'cert operator'
    help = 'create a certificate for a neoctl user'

    def act(self, now: datetime) -> Output:
        return self.issue(OPERATOR, [], now)


class CertMonitor(Issue):
    name = 'cert monitor'
    help = ('create a certificate with which neoctl can look at the state of the cluster, and do'
            ' nothing else')
    details = """It allows `print`, `watch` and `may-stop`."""

    def act(self, now: datetime) -> Output:
        return self.issue(MONITOR, [], now)


class CertRevoke(CertCommand):
    name = 'cert revoke'
    help = 'revoke a certificate whose key was lost or stolen'
    details = """Earlier certificates of that name are revoked too. Nodes refuse them once they have
        the new `ca.crt`."""

    holder: str = argument(metavar='NAME')

    def act(self, now: datetime) -> Output:
        from ..configuration.certificates import revoke
        return revoke(self.directory, self.holder, now)


class CertList(CertCommand):
    name = 'cert list'
    help = 'one line per certificate: name | kind | last day | days left | hosts | problems'

    def only_prints(self) -> bool:
        return True

    def act(self, now: datetime) -> Output:
        from ..configuration.certificates import listed
        entries = listed(self.directory, now)
        return Result([entry._asdict() for entry in entries], aligned(list(map(_cells, entries))))


def _cells(entry: 'Entry') -> list[str]:
    if entry.days is None:
        left = ''
    elif entry.days <= 0:
        left = 'expired'
    else:
        left = count(entry.days, 'day') + ' left'
    hosts = ', '.join(entry.hosts)
    return with_dashes([entry.name, entry.kind, entry.until, left, hosts, entry.trouble])
