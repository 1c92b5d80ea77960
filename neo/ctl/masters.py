"""What `neoctl add master` and `neoctl drop` of a master ask for."""
from argparse import Namespace

from ..cluster.addresses import parse, readable
from ..cluster.monitoring import summary
from ..protocol.packets import ChangeMasters, DescribeCluster
from ..protocol.types import Address, NodeKind

MASTER = 'master'
PORT = 10000


def addition(options: Namespace, description: DescribeCluster.Answer) -> ChangeMasters | None:
    """Return the request, or None if the command is about storages, whose names take precedence.
    Raise ValueError if the command line makes no sense, and summary.Nothing."""
    first, *others = options.nodes
    if first == MASTER and (first not in _storages(description) or ':' in ''.join(others)):
        if len(others) != 1:
            raise ValueError('give the address of one master: add master HOST[:PORT]')
        return ChangeMasters(Address(*parse(others[0], PORT)), options.replace and _address(
            options.replace, description), options.dry_run)
    if options.replace or options.dry_run:
        raise ValueError('--replace and -n are for `add master`')
    return None


def removal(options: Namespace, description: DescribeCluster.Answer) -> ChangeMasters | None:
    if options.node not in _storages(description) and _names_master(options.node, description):
        if options.now or options.cancel:
            raise ValueError('--now and --cancel are for storages: a master is dropped at once')
        return ChangeMasters(None, _address(options.node, description), options.dry_run)
    return None


def _storages(description: DescribeCluster.Answer) -> set[str]:
    return {node.name for node in description.nodes if node.kind == NodeKind.STORAGE}


def _masters(description: DescribeCluster.Answer) -> dict[str, Address]:
    return {node.id: node.address for node in description.nodes
            if node.kind == NodeKind.MASTER and node.address is not None}


def _names_master(text: str, description: DescribeCluster.Answer) -> bool:
    is_id = text[0] == 'M' and text[1:].isdecimal()
    return is_id or any(text in (node.name, readable(node.address)) for node in description.nodes
                        if node.kind == NodeKind.MASTER and node.address)


def _address(text: str, description: DescribeCluster.Answer) -> Address:
    """Resolve a master's id, name or address.  Requests use the address, because they are
    repeated, and the id of a master without a state file may change."""
    if summary.primary(description) is None:
        raise summary.Nothing(description.reason)
    masters = _masters(description)
    for address in masters.values():
        if readable(address) == text:
            return address
    id = summary.id_of(text, description, [NodeKind.MASTER])
    if id not in masters:
        raise summary.Nothing('there is no master %s: see `neoctl print node master`' % text)
    return masters[id]
