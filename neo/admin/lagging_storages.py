"""When a storage that is catching up counts as lagging, which raises an alert."""
from ..cluster.monitoring import health
from ..cluster.table.partition_table import PartitionTable
from ..protocol.packets import DescribeCluster
from .alert_problems import Key

LAGS = 600.0                    # seconds after which an incomplete copy is a problem


class Lags:
    """Finds running storages that make no progress, or whose copies have been missing for long.
    Rebalancing may take as long as it needs."""

    def __init__(self) -> None:
        # By storage: its progress and since when; since when partitions are short of its copies.
        self._progress_at: dict[str, tuple[tuple[int, int | None], float]] = {}
        self._missed: dict[str, float] = {}

    def check(self, now: float, description: DescribeCluster.Answer) -> dict[Key, str]:
        progress_at, missed, found = {}, {}, {}
        silenced = health.in_maintenance(description)
        for storage in health.catching_up(description):
            if storage['id'] in silenced:
                continue
            id, progress = storage['id'], (storage['rows'], storage['bytes'])
            before, since = self._progress_at.get(id, (progress, now))
            progress_at[id] = progress, since if progress == before else now
            table = PartitionTable.unpack(description.table)
            if any(len(table.readable[partition]) <= table.replicas
                   for partition in table.out_of_date[id]):
                missed[id] = self._missed.get(id, now)
            if now - min(progress_at[id][1], missed.get(id, now)) >= LAGS:
                found[id, 'lags'] = '%s lags: it has not caught up within %d min' % (id, LAGS / 60)
        self._progress_at, self._missed = progress_at, missed
        return found
