"""Which machines `neoctl init` adds to a layout or removes from it, and which run a master."""
from pathlib import Path

from ...cluster.addresses import is_loopback
from ...configuration.conf_syntax import UsageError
from .layout import MASTERS, Layout, addresses_of, file_name
from .writing import deploy_command, directory_option


def add_host(layout: Layout, host: str) -> None:
    if layout.hosts and any(map(is_loopback, [host, *layout.hosts])):
        raise UsageError('other machines cannot reach %s: it is only for a cluster that stays on'
                         ' one machine' % next(filter(is_loopback, [host, *layout.hosts])))
    addresses = addresses_of(host)
    for other in layout.hosts:
        if file_name(other) == file_name(host):
            raise UsageError('%s is given twice' % host)
        if addresses & _known_addresses(other):
            raise UsageError('%s and %s have the same address: name each machine once'
                             % (other, host))
    layout.hosts.append(host)
    if len(layout.masters) < MASTERS:
        layout.masters.append(host)


def _known_addresses(host: str) -> set[str]:
    try:
        return addresses_of(host)
    except UsageError:          # a lost machine must not prevent adding its successor
        return set()


def rename(layout: Layout, host: str, installed: str | None) -> None:
    """Give the only machine a real name.  A wrong one can be corrected for as long as the machine
    is still `installed` under its loopback name."""
    if len(layout.hosts) > 1 or not any(map(is_loopback, filter(None, [installed, *layout.hosts]))):
        raise UsageError('--rename is only for a cluster on localhost. To move this one, add the'
                         ' new machine, and remove the old one')
    if is_loopback(host):
        raise UsageError('other machines cannot reach %s: give a real name' % host)
    addresses_of(host)
    layout.hosts, layout.masters, layout.founders = [host], [host], [host]
    layout.backup_host = layout.backup_host and host


def add(layout: Layout, host: str, master: bool, out: Path) -> list[str]:
    """Add a machine or a master, and return the hosts that need a certificate."""
    is_new = host not in layout.hosts
    if is_new and is_loopback(layout.hosts[0]) and not is_loopback(host):
        raise UsageError('other machines cannot reach %s: first give this machine its real name,'
                         ' with `neoctl init --rename HOST%s`'
                         % (layout.hosts[0], directory_option(out)))
    if is_new:
        add_host(layout, host)
    elif not master or host in layout.masters:
        raise UsageError('%s is already in the cluster: to set it up again, run `%s`'
                         % (host, deploy_command(out)))
    if master and host not in layout.masters:
        layout.masters.append(host)
    return [host] * is_new


def remove(layout: Layout, host: str, only_master: bool) -> None:
    if host not in layout.hosts:
        raise UsageError('%s is not one of the hosts, %s' % (host, ' '.join(layout.hosts)))
    if only_master and host not in layout.masters:
        raise UsageError('%s runs no master: the masters are on %s'
                         % (host, ' '.join(layout.masters)))
    if layout.masters == [host]:
        raise UsageError('%s runs the only master: first add another with --add HOST --master'
                         % host)
    layout.masters = [master for master in layout.masters if master != host]
    if only_master:
        return
    layout.hosts.remove(host)
    layout.founders = [founder for founder in layout.founders if founder != host]
    if host == layout.backup_host:
        layout.backup_host = layout.backup = None
