"""What runs where in a cluster made by `neoctl init`."""
import re
import socket
from dataclasses import dataclass, field
from pathlib import Path, PurePosixPath
from typing import NamedTuple

from ...cluster.addresses import readable
from ...cluster.table.blob_settings import SCHEME
from ...configuration.option_values import PAGE_PORT
from ...configuration.options import ADMIN_PORT, MASTER_PORT, UsageError
from ...runtime.network.host_addresses import Address, resolve

MASTER, STORAGE, ADMIN, PAGE = 'master', 'storage', 'admin', 'page'
PORTS = {MASTER: MASTER_PORT, STORAGE: 10010, ADMIN: ADMIN_PORT, PAGE: PAGE_PORT}
APPLICATION, OPERATOR, MONITOR = HOLDERS = 'application', 'operator', 'monitor'
MASTERS = 3
CA = 'ca'                       # the subdirectory with the CA and all certificates
# The systemd units hide these directories, or make them read-only.
HIDDEN = '/home', '/root', '/tmp', '/var/tmp', '/run'
READ_ONLY = '/usr', '/boot', '/etc', '/dev', '/proc', '/sys'


@dataclass
class Layout:
    """`id` tells clusters of the same name apart, and `serial` counts the changes.  The `founders`
    are the hosts that were not added later.  `other_site` is the directory of the second site,
    relative to this cluster's."""
    name: str
    id: str
    data: str
    port: int
    founders: list[str]
    hosts: list[str] = field(default_factory=list)
    masters: list[str] = field(default_factory=list)
    backup_host: str | None = None
    backup: str | None = None
    serial: int = 0
    other_site: str | None = None

    def port_of(self, kind: str) -> int:
        return PORTS[kind] + self.port - MASTER_PORT

    def address(self, host: str, kind: str) -> Address:
        return host, self.port_of(kind)

    def addresses(self, kind: str, separator: str = ' ') -> str:
        return separator.join(readable(self.address(host, kind))
                              for host in (self.masters if kind == MASTER else self.hosts))

    def nodes(self, host: str) -> list[str]:
        return [MASTER] * (host in self.masters) + [STORAGE, ADMIN]

    @property
    def data_directory(self) -> str:
        """Return a subdirectory, so that nodes fail if the disk is not mounted."""
        return '%s/%s' % (self.data, self.name)

    @property
    def backup_directory(self) -> str:
        return '%s/%s' % (self.backup, self.name)

    @property
    def backs_up_to_bucket(self) -> bool:
        return self.backup is not None and self.backup.startswith(SCHEME)

    @property
    def client_directory(self) -> str:
        return '/etc/neo/clients/' + self.name

    @property
    def cache_directory(self) -> str:
        return '/var/cache/neo/' + self.name


class Site(NamedTuple):
    """A cluster, and the directory with its bundles and its CA."""
    layout: Layout
    out: Path


def guest_name(layout: Layout, holder: str) -> str:
    """Return the name of the certificate that the second site's CA gives to a holder."""
    return ('%s@%s' % (file_name(holder), layout.name))[:64]


def file_name(host: str) -> str:
    """Return the name of a host's bundle and certificate.  To scp, a colon means a remote file."""
    return re.sub('^-', '0-', host.replace(':', '-'))


def addresses_of(host: str) -> set[str]:
    """Return the IP addresses of a host; raise UsageError if it has none."""
    try:
        return {sockaddr[0] for _, sockaddr in resolve((host, 0), 0)}
    except (OSError, UnicodeError) as error:
        raise UsageError('%s does not know the host %s (%s): correct the name, or add it to DNS or'
                         ' /etc/hosts' % (socket.gethostname(), host,
                                          getattr(error, 'strerror', None) or error))


def is_within(path: str, directories: tuple[str, ...]) -> str | None:
    """Return the first of these directories that contains the path."""
    return next((parent for parent in directories
                 if PurePosixPath(path).is_relative_to(parent)), None)
