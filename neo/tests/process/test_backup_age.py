"""How old the last backup is, as operators see it."""
import json
from pathlib import Path
from typing import Any

import ZODB

from ..daemons import Cluster, wait_for


def backup(cluster: Cluster) -> Any:
    """What the summary says of it, once the cluster runs."""
    def summary() -> Any:
        text, status = cluster.ctl('--json', 'print', 'summary')
        return not status and json.loads(text)['last_tid'] and json.loads(text)
    return wait_for(summary, 'the cluster runs')['backup']


def test_it_outlives_the_primary_and_the_cluster(tmp_path: Path) -> None:
    with Cluster(storages=2, replicas=1, masters=3, admin=True) as cluster:
        db = ZODB.DB(cluster.client())
        assert backup(cluster) is None and 'backup' not in cluster.ctl('print', 'summary')[0]
        assert cluster.process('copy', 'neo.scripts.neomigrate', '-s', cluster.masters, '-c',
                               'test', '-d', tmp_path / 'Data.fs').wait() == 0
        made = backup(cluster)
        assert made['tid'] == '0x' + db.lastTransaction().hex() and not made['too_old']
        db.close()
        assert cluster.ctl('set', 'primary', 'M2' if cluster.describe().primary == 'M1' else 'M1'
                           )[1] == 0
        assert backup(cluster)['time'] == made['time']
        cluster.restart()
        assert backup(cluster)['time'] == made['time']


def test_too_old() -> None:
    with Cluster(admin=True, start=False) as cluster:
        cluster.admin = cluster.daemon('neoadmin', 'admin', '--bind', cluster.admin_port,
                                       '--backup-max-age', '26h')
        cluster.start()
        storage = cluster.client(read_only=True)
        backup(cluster)
        check = 'print', 'summary', '--check'
        assert cluster.ctl(*check) == ('WARNING: no backup is known', 1)
        storage.report_backup(storage.lastTransaction(), 30 * 3600)
        assert cluster.ctl(*check) == (
            'WARNING: the last backup is 30 h 0 min old, more than 26 h 0 min', 1)
        storage.report_backup(storage.lastTransaction(), 3600)
        assert cluster.ctl(*check)[1] == 0
        assert '\nbackup     1 h 0 min old: as of 20' in cluster.ctl('print', 'summary')[0]
