"""Which machines depend on one database server (docs/design/copies.md)."""
from collections.abc import Collection, Iterable, Mapping
from typing import NamedTuple

from ...protocol.types import DatabaseServer, NodeInfo, NodeState
from ..addresses import is_loopback
from ..balancing.topology import levels
from ..ids import node_order
from .machines import machine_names


class SharedServer(NamedTuple):
    host: str
    nodes: list[str]            # they use this server, or run on its machine


def shared_servers(nodes: Collection[NodeInfo]) -> list[SharedServer]:
    """Return the servers whose machine would take down nodes of several machines."""
    running = [node for node in nodes if node.state == NodeState.RUNNING]
    users: dict[DatabaseServer, set[str]] = {}
    for node in running:
        if node.server:
            users.setdefault(node.server, set()).add(node.id)
    if not users:
        return []
    names = machine_names(nodes)
    found = []
    for server, ids in users.items():
        neighbors = {node.id for node in running
                     if node.id in names and _is_named(names[node.id], server.host)}
        if ids.isdisjoint(neighbors):   # otherwise other matches are namesakes in other zones
            ids |= neighbors
        if len({names.get(id) for id in ids}) > 1:
            found.append(SharedServer(server.host, sorted(ids, key=node_order)))
    return found


def _is_named(machine: str, host: str) -> bool:
    """Return whether a machine has this host name.  One of the two may lack the domain."""
    name = levels(machine)[-1]
    if is_loopback(host):               # as some managed servers call themselves
        return False
    return name == host or name.startswith(host + '.') or host.startswith(name + '.')


def merged(domains: Mapping[str, str], servers: Iterable[SharedServer]) -> dict[str, str]:
    """Return {id: failure domain}, with one name for the domains that share a server."""
    result = dict(domains)
    for server in servers:
        shared = {result[id] for id in server.nodes if id in result}
        for id, domain in result.items():
            if domain in shared:
                result[id] = min(shared)
    return result
