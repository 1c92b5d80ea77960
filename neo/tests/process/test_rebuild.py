"""A machine is lost and gets a new disk, and nobody types a command to restore the copies."""
import json
from contextlib import closing
from typing import Any

import ZODB

from ..daemons import Cluster, wait_for
from ..database_files import remove
from .test_drop import copies, fill
from .test_operations import machines, start_in_turn


def test_a_lost_disk_is_rebuilt_and_replaced() -> None:
    with Cluster(storages=3, replicas=1, partitions=6, admin=True, start=False) as cluster:
        def summary() -> Any:
            return json.loads(cluster.ctl('--json', 'print', 'summary')[0])

        cluster.storages = first, second, _ = machines(cluster, 3)
        start_in_turn(cluster)
        fill(cluster)
        placement = cluster.ctl('print', 'pt')[0].split()[5:]
        assert cluster.ctl('set', 'rebuild-after', '1s')[1] == 0
        said, status = cluster.ctl('maintenance', 'machine-2', '--for', 'soon')
        assert status and 'such as 30m' in said
        assert 'S2 is in maintenance for 2 hours' in cluster.ctl('maintenance', 'machine-2')[0]
        second.kill()
        wait_for(lambda: copies(cluster) == {1, 2}, 'S2 is left behind')
        assert cluster.ctl('print', 'summary', '--check') == (
            'OK: storages running: 2; in maintenance: S2', 0)
        assert 'maintenance S2: no rebuild and no alerts for another' in cluster.ctl(
            'print', 'summary')[0]

        cluster.ctl('maintenance', 'machine-2', '--for', '1s')
        wait_for(lambda: copies(cluster) == {2}, 'the copies are rebuilt', interval=.1)
        assert 'rebuilding the copies of S2 (storage2' in cluster.master.log()
        assert not summary()['maintenance']

        for file in cluster.directory.glob('storage2.sqlite*'):
            remove(file)
        second.start()
        wait_for(lambda: sorted(cluster.ctl('print', 'pt')[0].replace('S4', 'S2').split()[5:])
                 == sorted(placement), 'S4 has the place of S2', interval=.1)
        assert cluster.ctl('print', 'summary', '--check') == ('OK: storages running: 3', 0)
        first.kill()
        with closing(ZODB.DB(cluster.client())) as db, db.transaction() as connection:
            assert [len(it['data']) for it in connection.root().values()] == [20000] * 30
