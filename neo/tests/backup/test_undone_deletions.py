"""An imported undo can point to a deletion.  Every kind of copy works after a pack removes that."""
import pickle
import time
from contextlib import closing
from pathlib import Path
from typing import Any

import pytest
from ZODB.Connection import TransactionMetaData
from ZODB.FileStorage import FileStorage
from ZODB.utils import p64

from neo.cluster.ids import tid_at, time_of

from ..daemons import Cluster
from ..migrate.test_neomigrate import into, neomigrate
from .sites import Site, address, contents, succeeds
from .test_losses import on_a_standby

DATA = pickle.dumps(None, 3) * 2


def write_history(path: Path) -> list[int]:
    """Object 1 is created, and that is undone, redone and undone again.  Return the tids."""
    tids = [tid_at(time.time() - 60 + 10 * step) for step in range(5)]
    revisions = [(1, DATA, None), (1, None, None), (1, DATA, p64(tids[0])),
                 (1, None, p64(tids[1])), (0, DATA, None)]
    with closing(FileStorage(str(path))) as storage:
        for tid, (oid, data, data_tid) in zip(tids, revisions):
            transaction = TransactionMetaData()
            storage.tpc_begin(transaction, p64(tid))
            storage.restore(p64(oid), p64(tid), data, '', data_tid, transaction)
            storage.tpc_vote(transaction)
            storage.tpc_finish(transaction)
    return tids


def migrate(*arguments: Any) -> None:
    status, _, errors = neomigrate(*arguments)
    assert status == 0, errors


@pytest.mark.release
@pytest.mark.parametrize('packed', [1, 3])
def test_copies_after_a_pack(site: Site, tmp_path: Path, packed: int) -> None:
    """The pack ends before the undo, or after it."""
    tids = write_history(tmp_path / 'source.fs')
    migrate(*into(site.cluster, tmp_path / 'source.fs'))
    site.storage.pack(time_of(tids[packed]) + 5, None, gc=False)
    site.commit({}, undo=site.commit({1: DATA}))
    expected = site.contents()
    assert list(expected) == [0]
    site.back_up()
    assert site.restored() == on_a_standby(site) == expected
    migrate('-s', site.cluster.masters, '-c', site.cluster.name, '-d', tmp_path / 'copy.fs')
    with Cluster() as migrated, Cluster() as restored:
        migrate(*into(migrated, tmp_path / 'copy.fs'))
        succeeds('--restore', site.folder, *address(restored))
        for cluster in migrated, restored:
            assert contents(cluster.client(), Site.OIDS) == expected
