"""The warning of a page that names no record outlasts restarts, and a check can end it."""
from contextlib import closing
from pathlib import Path

import pytest
import ZODB

from ..daemons import Cluster, wait_for
from ..engine.samples import PAGE_SIZE, break_page


@pytest.mark.release
def test_a_check_ends_the_warning_once_the_page_is_readable_again() -> None:
    with Cluster(partitions=2, admin=True, mysql=()) as cluster:
        def is_reported() -> bool:
            return 'corrupt data' in cluster.ctl('print', 'summary')[0]

        cluster.wait_running()
        with closing(ZODB.DB(cluster.client())) as database:
            for number in range(20):
                with database.transaction('a long note ' * 200) as connection:
                    connection.root.value = number
        storage, path = cluster.storages[0], Path(cluster.databases[0])
        storage.stop()
        intact = path.read_bytes()
        break_page(str(path), 'trans', 1)
        damaged = path.read_bytes()
        page, = [start for start in range(0, len(intact), PAGE_SIZE)
                 if intact[start:start + PAGE_SIZE] != damaged[start:start + PAGE_SIZE]]
        storage.start()
        cluster.wait_running()
        cluster.ctl('check', ':')
        wait_for(is_reported, 'the check has met the page')

        storage.stop()
        with open(path, 'r+b') as file:
            file.seek(page)
            file.write(intact[page:page + PAGE_SIZE])
        storage.start()
        cluster.wait_running()
        wait_for(is_reported, 'the storage has remembered the page')
        cluster.ctl('check', ':')
        wait_for(lambda: not is_reported(), 'the check has read everything')
