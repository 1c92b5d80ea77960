"""What `neoctl install` verifies before it changes a machine.  Each check raises UsageError."""
import errno
import os
import shutil
import socket
import sys
from ipaddress import ip_address
from pathlib import Path
from typing import Any

from ...cluster.addresses import is_address
from ...configuration.conf_syntax import UsageError
from ...platforms import GET_PYTHON
from ..paths import HIDDEN, USER, is_within
from ..system import addresses_of, call, ids, is_local, last_line

NOBODY = 65534, 65534
USE_SYSTEM_PYTHON = "use the system's Python. If that is too old, " + GET_PYTHON


def check_machine(own: str) -> None:
    """Accept a machine that has its host's address or, behind NAT, its name."""
    name = socket.gethostname().lower()
    addresses = addresses_of(own)
    has_name = not is_address(own) and name in (own, own.partition('.')[0])
    if not (has_name or any(map(is_local, addresses))):
        raise UsageError('the bundle is for %s, but this machine is %s and does not have the'
                         ' address %s: install it there'
                         % (own, name, ' or '.join(sorted(addresses))))


def check_peer(host: str, bound: str) -> None:
    """Check the name of another machine.  `bound` is the address on which all servers listen."""
    addresses = list(map(ip_address, addresses_of(host)))
    if all(address.is_loopback for address in addresses):
        raise UsageError('%s is another machine, but its name resolves to a loopback address'
                         ' here: correct /etc/hosts' % host)
    if bound == '0.0.0.0' and all(address.version == 6 for address in addresses):
        raise UsageError('%s has only IPv6: write [::] in place of 0.0.0.0 in NEO_BIND' % host)


def check_port(host: str, port: int) -> None:
    """Otherwise, another server's status page could pass for that of this one."""
    family = socket.AF_INET6 if ':' in host else socket.AF_INET
    try:
        socket.create_server((host, port), family=family).close()
    except OSError as error:
        if error.errno == errno.EADDRINUSE:     # the server reports all other errors
            raise UsageError('port %d is in use: stop the program that `ss -tlnp` shows for it'
                             % port)


def as_user() -> dict[str, Any]:
    """Return the arguments that run a subprocess as the server's user, even before it exists."""
    try:
        user, group = ids(USER)
    except KeyError:
        user, group = NOBODY
    return {'user': user, 'group': group, 'extra_groups': [], 'env': {'PATH': os.defpath}}


def system_python() -> str:
    """Return this interpreter, outside any virtual environment."""
    return os.path.realpath(sys.executable)


def check_python(python: str) -> None:
    """Check that the service can run this interpreter."""
    if hidden := is_within(os.path.realpath(python), HIDDEN):
        raise UsageError('a service cannot run %s, which is in %s: %s'
                         % (os.path.realpath(python), hidden, USE_SYSTEM_PYTHON))
    try:
        done = call(python, '--version', **as_user())
    except OSError as error:
        problem = str(error.strerror)
    else:
        if not done.returncode:
            return
        problem = last_line(done.stdout)
    raise UsageError('the user %s cannot run %s (%s): %s'
                     % (USER, python, problem, USE_SYSTEM_PYTHON))


def check_space(directory: str, needed: int) -> None:
    """Check the disk of a directory, which need not exist yet."""
    free = shutil.disk_usage(_existing_parent(directory)).free
    if free < needed:
        raise UsageError('the disk of %s has %d MiB free, and needs %d MiB: free some space'
                         % (directory, free >> 20, needed >> 20))


def check_reachable(directory: str) -> None:
    """Check that the server's user will be able to enter a directory that is made for it."""
    if os.path.lexists(directory) and not os.path.isdir(directory):
        raise UsageError('%s is not a directory: move it away' % directory)
    parent = _existing_parent(os.path.dirname(directory))
    if call('test', '-d', parent, '-a', '-x', parent, **as_user()).returncode:
        raise UsageError('the user %s cannot enter %s, and so could not use %s: check its'
                         ' permissions' % (USER, parent, directory))


def check_mounted(directory: str) -> None:
    """Refuse to create a directory underneath a disk of /etc/fstab that is not mounted."""
    configured = _mount_points('--fstab')
    mounted = _mount_points('--kernel')
    path = Path(directory).resolve()
    # Only the nearest disk matters: a spare one above it may well be absent.
    for point in path, *path.parents[:-1]:
        if point in mounted:
            return
        if point in configured:
            raise UsageError('the disk for %s is not mounted: mount %s' % (directory, point))


def _mount_points(table: str) -> set[Path]:
    lines = call('findmnt', table, '--list', '--output=TARGET').stdout.splitlines()
    return {Path(line).resolve() for line in lines if line.startswith('/')}


def check_unused(directory: str, *own_files: str) -> None:
    """Refuse to hand a directory with somebody else's files over to the server's user.  One of the
    suffixes `own_files` shows that it is NEO's."""
    if not os.path.isdir(directory):
        return
    names = sorted(name for name in os.listdir(directory)
                   if name != 'lost+found' and not name.startswith('.'))
    if names and not any(name.endswith(own_files) for name in names):
        raise UsageError("%s has files that are not NEO's, such as %s: move them away, or choose"
                         ' another directory' % (directory, names[0]))


def check_replaceable(link: str) -> None:
    if os.path.lexists(link) and not os.path.islink(link):
        raise UsageError('%s must become a link to the settings of the server: move it away' % link)


def _existing_parent(path: str) -> str:
    while not os.path.lexists(path):
        path = os.path.dirname(path)
    return path
