"""Clusters with the placement `runs` whose storages hold different partitions."""
import json
import time
from contextlib import ExitStack, closing
from pathlib import Path

import pytest
import ZODB
from persistent.mapping import PersistentMapping

from ...cluster.table.partition_table import PartitionTable
from ..daemons import Cluster
from ..full_disk import SmallDisk
from .copies import check_copies, stop, wait_complete

GROUPS, SIZE = 12, 70       # more than one run in each partition


def write(cluster: Cluster, value: int) -> None:
    db = ZODB.DB(cluster.client())
    for group in range(GROUPS):
        with db.transaction() as connection:
            root = connection.root()
            if group not in root:
                root[group] = [PersistentMapping() for _ in range(SIZE)]
            for mapping in root[group]:
                mapping['value'] = value
    db.close()


def values(cluster: Cluster) -> list[int]:
    db = ZODB.DB(cluster.client())
    with db.transaction() as connection:
        found = [it['value'] for group in connection.root().values() for it in group]
    db.close()
    return found


def placement(cluster: Cluster) -> str:
    wait_complete(cluster)
    return str(json.loads(cluster.ctl('--json', 'print', 'summary')[0])['placement'])


@pytest.mark.release
def test_replication_pack_check_and_migration() -> None:
    with Cluster(storages=3, replicas=1, partitions=6, admin=True, mysql=[2],
                 placement='runs') as cluster:
        wait_complete(cluster)
        assert 'placement  runs' in cluster.ctl('print', 'summary')[0]
        write(cluster, 1)
        for value, storage in enumerate(cluster.storages[:2], 2):
            assert storage.stop() == 0
            write(cluster, value)
            storage.start()
            wait_complete(cluster)
        cluster.client().pack(time.time(), None, gc=False)
        assert cluster.ctl('check', ':')[1] == 0
        cluster.wait_log(cluster.master, 'all copies are equal')
        with Cluster(storages=2, name='other', admin=True) as other:
            assert placement(other) == 'modulo'
            migration = cluster.process(
                'migrate', 'neo.scripts.neomigrate', '-c', other.name, '-d', other.masters,
                '-s', 'neo://%s@%s' % (cluster.name, cluster.masters))
            assert migration.wait() == 0, migration.log()
            assert values(other) == values(cluster) == [3] * GROUPS * SIZE
        stop(cluster)
        check_copies(cluster)


def test_an_existing_cluster_keeps_its_placement() -> None:
    with Cluster(admin=True, placement='modulo') as cluster:
        assert placement(cluster) == 'modulo'
        cluster.master.stop()
        cluster.master.start('--placement', 'runs')
        cluster.wait_log(cluster.master, 'this one keeps modulo')


def test_zones_and_disk_sizes(tmp_path: Path) -> None:
    """The east holds one copy of everything, and the west shares the other by its disks."""
    with ExitStack() as stack:
        disks = [stack.enter_context(closing(SmallDisk(tmp_path / str(number), size << 20)))
                 for number, size in enumerate([200, 200, 600])]
        cluster = Cluster(storages=3, replicas=1, admin=True, start=False,
                          databases=[disk.folder + '/data.sqlite' for disk in disks])
        stack.callback(cluster.close)
        for storage, label in zip(cluster.storages, ['east/a', 'west/b', 'west/c']):
            storage.arguments += ['--topology', label]
        cluster.start()
        cluster.wait_running()
        wait_complete(cluster)
        found = cluster.describe()
        table = PartitionTable.unpack(found.table)
        assert {info.topology: len(table.rows_of(info.id)) for info in found.nodes
                if info.topology} == {'east/a': 12, 'west/b': 3, 'west/c': 9}
        # The cluster depends on the machine of its only master.
        assert 'any 1 storage, no machine, no zone' in cluster.ctl('print', 'summary')[0]
