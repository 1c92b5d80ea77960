"""A storage that is dropped while it runs: others copy what it has first."""
import signal
from contextlib import closing

import ZODB

from neo.cluster.table.partition_table import PartitionTable
from neo.local.process import Process

from ..daemons import Cluster, wait_for
from .terminal import Terminal

SLOW = '--fill-rate', '0.001'       # a chunk takes minutes


def fill(cluster: Cluster) -> None:
    db = ZODB.DB(cluster.client())
    with db.transaction() as connection:
        for number in range(30):
            connection.root()[number] = type(connection.root())({'data': 'x' * 20000})
    db.close()


def copies(cluster: Cluster) -> set[int]:
    """How many copies each row has that can be read."""
    table = PartitionTable.unpack(cluster.describe().table)
    return {len(readable) for readable in table.readable}


def dropping(cluster: Cluster, name: str) -> Process:
    """Start `neoctl drop`, which waits."""
    ctl: Process = cluster.process('drop', 'neo.scripts.neoctl', '-a', cluster.admin_port, 'drop',
                                   name)
    wait_for(lambda: 'leaving    S1: ' in cluster.ctl('print', 'summary')[0], 'it leaves')
    return ctl


def interrupted(cluster: Cluster, name: str) -> tuple[int, str]:
    """The same on a terminal, by Ctrl-C once it has shown how far it is: its status, and what is to
    be seen."""
    with closing(Terminal(cluster, 'drop', name)) as terminal:
        terminal.wait_shown('out of date')
        terminal.process.signal(signal.SIGINT)
        return terminal.finish()


def test_drop() -> None:
    with Cluster(storages=2, replicas=1, admin=True, start=False) as cluster:
        cluster.master.start()
        for number, storage in enumerate(cluster.storages, 1):
            storage.start()
            cluster.wait_log(cluster.master, 'S%d (' % number)
        cluster.start()
        cluster.wait_running()
        fill(cluster)
        third = cluster.daemon('neostorage', 'third', '--bind', '127.0.0.1', '--database',
                               cluster.directory / 'third.sqlite')
        cluster.others.append(third)
        third.start(*SLOW)
        wait_for(lambda: 'third' in cluster.ctl('print', 'node')[0], 'it is there')
        assert cluster.ctl('add', 'third')[1] == 0

        # It takes longer than neoctl is to wait.
        name = cluster.storages[0].name
        said, status = cluster.ctl('-t', '2', 'drain', name)
        assert status == 1
        assert 'timed out: draining S1 (12 partitions): S3: 12 partitions out' in said
        assert 'drained    S1: waiting' in cluster.ctl('print', 'summary')[0]

        # Who is interrupted does not stop it.
        status, said = interrupted(cluster, name)
        assert status == 130
        assert said.startswith('\rdropping S1 (12 partitions): S3: 12 partitions out of date')
        assert '\r\nneoctl: S1 is still being dropped' in said
        assert 'neoctl drop --cancel S1' in said
        assert 'S1: waiting for other storages to replicate partition' in cluster.ctl(
            'print', 'summary')[0]
        assert copies(cluster) == {2}
        assert cluster.ctl('drop', '--cancel', name)[1] == 0
        assert 'leaving' not in cluster.ctl('print', 'summary')[0]

        # Another primary goes on with it, and so does who waits for it.
        ctl = dropping(cluster, 'S1')
        cluster.master.signal(signal.SIGKILL)
        cluster.master.wait()
        cluster.master.start()
        wait_for(lambda: 'leaving    S1: ' in cluster.ctl('print', 'summary')[0], 'it still leaves',
                 interval=.1)
        assert ctl.runs and copies(cluster) == {2}
        third.signal(signal.SIGKILL)
        third.wait()
        third.start()
        assert ctl.wait() == 0
        assert ctl.log().endswith('S1 is no longer part of the cluster\n')
        assert cluster.storages[0].wait() == 0
        assert copies(cluster) == {2}
