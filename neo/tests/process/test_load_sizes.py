"""MariaDB sorts only those loads that exceed its buffer pool (docs/design/bulk-loading.md)."""
import os
import subprocess
import sys
from contextlib import closing
from pathlib import Path
from typing import Any

import pytest
from ZODB.Connection import TransactionMetaData
from ZODB.FileStorage import FileStorage
from ZODB.tests.MinPO import MinPO
from ZODB.tests.StorageTestBase import zodb_pickle
from ZODB.utils import p64, z64

from ...local.process import ROOT
from ..daemons import Cluster
from ..needs import need
from ..servers.mariadb import MariaDB
from .copies import wait_complete

pytestmark = pytest.mark.release
SORTED = 'bulk load: deferring the oid index'


def write_history(path: Path) -> None:
    """Write about 25 MB that cannot be compressed."""
    with closing(FileStorage(str(path))) as storage:
        serial = z64
        for _ in range(10):
            transaction = TransactionMetaData()
            storage.tpc_begin(transaction)
            for oid in range(5000):
                data = zodb_pickle(MinPO(os.urandom(400)))
                storage.store(p64(oid), serial, data, '', transaction)
            storage.tpc_vote(transaction)
            serial = storage.tpc_finish(transaction)


def run(program: str, *arguments: object) -> None:
    subprocess.run([sys.executable, Path(ROOT, program), *map(str, arguments)], check=True)


def has_sorted(storage: Any) -> bool:
    need('MariaDB instead of MySQL', 'MariaDB' in storage.log())
    return SORTED in storage.log()


@pytest.mark.parametrize('pool, is_sorted', [('8M', True), ('64M', False)])
def test_each_load_announces_its_size(tmp_path: Path, pool: str, is_sorted: bool) -> None:
    source, backup = tmp_path / 'Data.fs', tmp_path / 'backup'
    write_history(source)
    with MariaDB('--innodb-buffer-pool-size=' + pool) as server:
        databases = [server.new_database(), server.new_database()]
        with Cluster(2, 1, databases=databases, admin=True) as cluster:
            cluster.wait_running()
            imported, rebuilt = cluster.storages
            rebuilt.kill()
            run('neomigrate', '-s', source, '-d', cluster.masters, '-c', cluster.name)
            assert has_sorted(imported) == is_sorted
            run('neobackup', backup, '-m', cluster.masters, '-c', cluster.name)
            imported.stop()
            server.execute('ANALYZE TABLE neo1.obj')    # the reported size lags by seconds
            imported.start()
            rebuilt.start()
            wait_complete(cluster)
            assert has_sorted(rebuilt) == is_sorted

        with Cluster(1, databases=[server.new_database()], admin=True) as cluster:
            cluster.wait_running()
            run('neobackup', '--restore', backup, '-m', cluster.masters, '-c', cluster.name)
            assert has_sorted(cluster.storages[0]) == is_sorted
