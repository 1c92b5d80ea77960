"""Whose reports of an unreachable node count (docs/design/reachability.md)."""
from ....cluster.nodes.roles import FOLLOWER
from ....cluster.table.collecting import SWEEPER, WORKER
from ....cluster.table.partition_table import PartitionTable
from ....protocol.types import ClientKind


def kind_by_name(name: str, cluster: str) -> ClientKind:
    """Return the kind of a client that states none: an application, or any of NEO 2.2."""
    if name.startswith(FOLLOWER):
        return ClientKind.WORKER if name.endswith(' of ' + cluster) else ClientKind.STANDBY
    return ClientKind.WORKER if name in (WORKER, SWEEPER) else ClientKind.APPLICATION


def is_writer(kind: int, table: PartitionTable) -> bool:
    """Return whether the cluster's data comes from clients of this kind at present."""
    if kind == ClientKind.WORKER:
        return bool(table.follows or table.restoring)
    return kind == ClientKind.APPLICATION and not table.follows


def writers_text(table: PartitionTable) -> str:
    if table.follows:
        return 'Replication from the active site'
    return 'The restore' if table.restoring else 'Applications'
