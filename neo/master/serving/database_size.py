"""The size of the database, from the disk use that storages report anyway."""
from collections import Counter
from collections.abc import Mapping

from ...cluster.table.partition_table import PartitionTable
from ...protocol.types import MAX_ID


def size_of_one_copy(table: PartitionTable, used: Mapping[str, int | None]) -> int | None:
    """Extrapolate from the connected storages.  One that is catching up has an unknown share of its
    partitions, so it does not count."""
    cells = Counter([id for storages in table.readable for id in storages])
    sizes = {id: size for id, size in used.items()
             if size is not None and id in cells and id not in table.out_of_date}
    if not sizes:
        return None
    return min(MAX_ID, sum(sizes.values()) * table.partitions // sum([cells[id] for id in sizes]))
