"""Where a cluster runs.  A clone of its disks differs in that, but so does a cluster that moved."""
import socket

from ...cluster.addresses import is_loopback, parse, readable
from ..source.source import BackupClient
from ..store.branches import Branch


def hosts_of(source: BackupClient) -> tuple[str, ...]:
    """Return `Summary.hosts` for a file of this cluster."""
    return socket.gethostname(), *map(readable, source.masters)


def is_same_place(branch: Branch, hosts: tuple[str, ...]) -> bool:
    """Return whether the branch was last written from a cluster with one of these masters."""
    if not (branch.files and branch.files[-1].hosts):
        return False
    former_writer, *former_masters = branch.files[-1].hosts
    writer, *masters = hosts
    common = set(former_masters) & set(masters)
    # A backup job in a container gets a new host name each time, so that name counts only where
    # the addresses say nothing.
    if all(is_loopback(parse(address)[0]) for address in common):
        return bool(common) and writer == former_writer
    return True
