"""RelStorage reads its transactions and its blob files in different snapshots."""
from contextlib import closing

import pytest
import ZODB.config

from ..daemons import Cluster
from .endpoints import storage_source
from .sites import content, edit, read

CONFIG = '''%import relstorage
%import zc.zlibstorage
<zlibstorage>
  compress false
  <relstorage>
    keep-history {keeps_history}
    shared-blob-dir false
    blob-dir {directory}/{cache}
    <sqlite3>
      data-dir {directory}/data
    </sqlite3>
  </relstorage>
</zlibstorage>'''


@pytest.fixture(params=[True, False], ids=['history', 'history-free'])
def live(request, tmp_path):
    """Yield a site, and a source that took a snapshot before the site's last uploads."""
    import relstorage  # noqa: F401  (`make test` deselects the test here)

    def open_storage(cache):
        return ZODB.config.storageFromString(
            CONFIG.format(keeps_history=request.param, directory=tmp_path, cache=cache))

    with closing(ZODB.DB(open_storage('site'))) as db:
        edit(db)
        with closing(open_storage('source')) as source:
            source.lastTransaction()
            edit(db)
            yield db, source


def test_each_pass_finds_the_files_of_its_transactions(live):
    db, source = live
    side = storage_source('source', source)
    for _ in range(2):
        assert sum(len(past.blobs) for past in side.transactions()) >= 3
        assert not side.lost_blobs
        edit(db)


@pytest.mark.parametrize('live', [True], indirect=True)
def test_copy_transactions_from_finds_them_too(live):
    db, source = live
    with Cluster() as cluster:
        storage = cluster.client()
        storage.copyTransactionsFrom(source)
        assert content(storage) == read(db)
