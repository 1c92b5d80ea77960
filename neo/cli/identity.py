"""What tells a cluster from another one of the same name, for programs and for people."""
import time
from collections.abc import Collection, Iterable
from contextlib import suppress

from ..cluster.addresses import is_loopback
from ..cluster.formatting import count, duration, size_text
from ..cluster.ids import time_of
from ..cluster.nodes.roles import parse_client_label
from ..protocol.packets import DescribeCluster
from ..protocol.types import ClientKind, NodeKind
from ..runtime.network.host_addresses import Address, resolve

LISTED = 5                      # hosts or applications in a line


def masters_of(description: DescribeCluster.Answer) -> list[Address]:
    return [node.address for node in description.nodes
            if node.kind == NodeKind.MASTER and node.address]


def configured_masters(description: DescribeCluster.Answer, admin: Address) -> list[Address]:
    """Return the `masters` with which that admin node was started.  A loopback address is left out
    if it may mean another machine here than there."""
    is_local = is_loopback(admin[0])
    return [address for address in description.configured_masters
            if is_local or not is_loopback(address.host)]


def overlap(some: Collection[Address], others: Collection[Address]) -> bool:
    """Return whether they share an address.  Equal names need no DNS, which may be down."""
    return bool({*some} & {*others} or _resolved(some) & _resolved(others))


def _resolved(addresses: Iterable[Address]) -> set[Address]:
    found: set[Address] = set()
    for address in addresses:
        with suppress(OSError, UnicodeError):
            found.update(sockaddr[:2] for _, sockaddr in resolve(address, 0))
    return found


def outline(addresses: Iterable[Address], size: int | None, last_tid: int, now: float = 0) -> str:
    """Return a line for the guard, from what any client knows."""
    facts = ['Hosts: ' + _listed({host for host, _ in addresses})]
    if size:
        facts.append('size: about ' + size_text(size))
    if last_tid:
        age = (now or time.time()) - time_of(last_tid)
        facts.append('last commit: %s ago' % duration(max(0, age)))
    return '; '.join(facts)


def applications_of(description: DescribeCluster.Answer) -> list[str]:
    return [node.name for node in description.nodes if node.kind == NodeKind.CLIENT
            and parse_client_label(node.database)[0] in (None, ClientKind.APPLICATION)]


def portrait(description: DescribeCluster.Answer) -> str:
    """Return the same from an admin node's description, with the connected applications."""
    addresses = [node.address for node in description.nodes if node.address]
    names = applications_of(description)
    copies = description.table.replicas + 1 if description.table else 1
    return '%s\n%s connected%s' % (
        outline(addresses, description.used // copies, description.last_tid, description.clock),
        count(len(names), 'application'), ': ' + _listed(names) if names else '')


def _listed(names: Collection[str]) -> str:
    return ', '.join(sorted(names)[:LISTED]) + ', …' * (len(names) > LISTED)
