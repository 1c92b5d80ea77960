"""Which machine each daemon is on: for the status page, alerts and `neoctl maintenance`."""
from collections.abc import Iterable
from typing import NamedTuple

from ...protocol.types import NodeInfo, NodeKind, NodeState
from ..balancing.topology import levels
from ..ids import node_order

KINDS = NodeKind.STORAGE, NodeKind.MASTER, NodeKind.ADMIN      # in the order of importance
UNKNOWN = 'an unknown machine'


class Machine(NamedTuple):
    name: str
    nodes: list[NodeInfo]

    @property
    def is_down(self) -> bool:
        return all(node.state == NodeState.DOWN for node in self.nodes)

    @property
    def ids(self) -> str:
        return ', '.join([node.id for node in self.nodes])


def machine_names(nodes: Iterable[NodeInfo]) -> dict[str, str]:
    """Return {id: machine} of the daemons.  A machine is named by a `topology` label, or else by a
    host.  A master or admin node that names only a host takes the label of the other nodes there,
    if they agree."""
    daemons = [node for node in nodes if node.kind in KINDS]
    hosts = {node.id: node.address[0] if node.address else UNKNOWN for node in daemons}
    names = {node.id: node.topology or hosts[node.id] for node in daemons}
    labels: dict[str, set[str]] = {}    # by host, and by the last level of a label
    for kind in NodeKind.STORAGE, NodeKind.MASTER:
        found: dict[str, set[str]] = {}
        for node in daemons:
            if node.kind == kind and (node.topology or kind == NodeKind.STORAGE):
                for alias in hosts[node.id], levels(names[node.id])[-1]:
                    found.setdefault(alias, set()).add(names[node.id])
        labels = found | labels
    for node in daemons:
        if node.kind != NodeKind.STORAGE and len(labels.get(names[node.id], ())) == 1:
            names[node.id], = labels[names[node.id]]
    return names


def machines(nodes: Iterable[NodeInfo]) -> list[Machine]:
    """Return the machines, each with its storages first, then its masters and admin nodes."""
    daemons = sorted([node for node in nodes if node.kind in KINDS],
                     key=lambda node: (KINDS.index(node.kind), node_order(node.id)))
    names = machine_names(daemons)
    found: dict[str, Machine] = {}
    for node in daemons:
        found.setdefault(names[node.id], Machine(names[node.id], [])).nodes.append(node)
    return list(found.values())


def nodes_at(target: str, nodes: list[NodeInfo]) -> set[str]:
    """Return the daemons in this zone or on this machine; or else those whose machine has this
    name without its zone, or whose address has this host."""
    domain = levels(target.rstrip('/'))
    names = machine_names(nodes)
    in_domain = {id for id, name in names.items() if levels(name)[:len(domain)] == domain}
    if in_domain:
        return in_domain
    on_machine = {id for id, name in names.items() if levels(name)[-1] == target}
    return on_machine or {node.id for node in nodes if node.address and node.address.host == target}
