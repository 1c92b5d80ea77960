"""What `neoctl install --zope` says if the migration is not complete."""
from contextlib import closing
from pathlib import Path

import ZODB
from ZODB.FileStorage import FileStorage

from ...setup.install.application import why_not_migrated
from ..commands import run_command
from ..daemons import Cluster


def commit(storage):
    with closing(ZODB.DB(storage)) as db, db.transaction() as connection:
        connection.root.changed = True


def test_the_cluster_must_have_the_last_transaction(tmp_path: Path) -> None:
    path = str(tmp_path / 'Data.fs')
    other = str(tmp_path / 'Other.fs')
    commit(FileStorage(other))
    commit(FileStorage(path))
    with Cluster() as cluster:
        migration = 'neomigrate', '-s', path, '-d', cluster.masters, '-c', cluster.name
        run_command(*migration).check_returncode()
        storage = cluster.client()
        assert why_not_migrated(storage, path) is None
        assert 'lacks the last transaction' in why_not_migrated(storage, other)
        commit(FileStorage(path))
        assert 'lacks the last transaction' in why_not_migrated(storage, path)
        storage.internals.imports.report_migration(finished=False)
        assert 'migration has not finished' in why_not_migrated(storage, 'the <zeoclient>')
        run_command(*migration).check_returncode()
        commit(cluster.client())        # another Zope has started
        assert why_not_migrated(storage, path) is None
