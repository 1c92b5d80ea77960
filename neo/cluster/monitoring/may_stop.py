"""Whether a node can safely be stopped: `neoctl may-stop`, /may-stop and rolling restarts."""
from collections.abc import Collection, Mapping, Sequence

from ...protocol.packets import DescribeCluster
from ...protocol.types import NodeInfo, NodeState
from ..formatting import rows_text
from ..ids import node_order
from ..nodes.quorum import Quorum, agree, half, majority
from ..table.floor import copies_needed
from ..table.partition_table import PartitionTable
from .health import MASTER, STORAGE, bypassed, is_serving, slow_storages, why_not_serving
from .summary import is_damaged


def why_not_stop(description: DescribeCluster.Answer, id: str) -> str | None:
    nodes = {info.id: info for info in description.nodes}
    if id not in nodes and description.primary is None:
        return why_not_serving(description)
    if id not in nodes:
        return 'there is no node %s' % id
    if nodes[id].kind not in (MASTER, STORAGE) or nodes[id].state != NodeState.RUNNING:
        return None
    if not is_serving(description):
        return why_not_serving(description)
    running = {other for other, info in nodes.items() if info.state == NodeState.RUNNING}
    refused = {other for other in running if nodes[other].refused} - {id}
    why = _why_needed(description, id, running)
    if why is None and refused and _why_needed(description, id, running - refused):
        return ('without %s, the cluster would depend on %s, which cannot reconnect: first give'
                ' them valid certificates, or drop them (docs/troubleshooting.md)'
                % (id, ', '.join(sorted(refused, key=node_order))))
    return why


def _why_needed(description: DescribeCluster.Answer, id: str, running: set[str]) -> str | None:
    nodes = {info.id: info for info in description.nodes}
    table = PartitionTable.unpack(description.table)
    left = running - {id}
    alone = _last_intact_copies(nodes, table.readable, id, left)
    if only := [partition for partition in alone if left.isdisjoint(table.readable[partition])]:
        return '%s has the only readable copy of %s%s' % (
            id, rows_text(only), _about_bypass(description, table, id, only))
    if alone:
        damaged = left & {other for partition in alone for other in table.readable[partition]}
        return 'without %s, no copy of %s is known to be intact: %s' % (
            id, rows_text(alone), ', '.join(
                other + (' lacks files of large values' if nodes[other].lacks_files
                         else ' has corrupt records') for other in sorted(damaged, key=node_order)))
    needed = copies_needed(table, description.floor)
    if short := [partition for partition, cells in enumerate(table.readable)
                 if id in cells and len(left.intersection(cells)) < needed[partition]]:
        return 'without %s, commits would wait for a second copy of %s%s' % (
            id, rows_text(short), _about_bypass(description, table, id, short))
    if nodes[id].kind == MASTER and not any(nodes[other].kind == MASTER for other in left):
        return '%s is the only running master' % id
    voters = table.voters()
    quorum = _quorum(voters, id == description.primary)
    if id in voters and not agree(left, quorum):
        missing = sorted({*voters} - running, key=node_order)
        return 'without %s, fewer than %d of %d voters would be running%s' % (
            id, quorum[1], len(voters), ': %s is down' % ', '.join(missing) if missing else '')
    return None


def _last_intact_copies(nodes: Mapping[str, NodeInfo], readable: Sequence[Collection[str]], id: str,
                        left: set[str]) -> list[int]:
    """Return the partitions of this storage that have no intact copy on the nodes `left`."""
    return [partition for partition, cells in enumerate(readable) if id in cells
            and all(is_damaged(nodes[other], partition) for other in left & {*cells})]


def _quorum(voters: Collection[str], primary_stops: bool) -> Quorum:
    """Another primary has to be elected; the same one continues with half of the voters."""
    if primary_stops:
        return majority(voters)
    return half(voters)


def _about_bypass(description: DescribeCluster.Answer, table: PartitionTable, id: str,
                  partitions: list[int]) -> str:
    """Return how to get a bypassed copy of these partitions back, or ''."""
    for node in description.nodes:
        has_copy = any(node.id in table.rows[partition] for partition in partitions)
        if node.id == id or not has_copy or node.state != NodeState.RUNNING:
            continue
        if node.id in description.set_aside:
            if node.id not in bypassed(description):
                return '. %s was bypassed, and is catching up' % node.id
            return '. %s is bypassed: to let it catch up, run `neoctl maintenance %s`' % (
                node.id, id)
        if node.id in slow_storages(description) and node.id not in bypassed(description):
            return '. %s is slow, and has not caught up' % node.id
    return ''
