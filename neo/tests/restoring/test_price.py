"""The price of a restore, against the space that real engines need."""
import itertools
import sqlite3
from contextlib import closing
from pathlib import Path

import pytest

from ...copying.cluster.client import ClusterClient
from ...protocol.limits import FREE_SPACE_RESERVE, MiB
from ...protocol.packets import PlanRestore, Truncate
from ...protocol.types import Pricing, Room
from ...restoring import price
from ...storage.engine.sqlite.sqlite_pricing import PRICING as SQLITE
from ..backup.sites import address, succeeds
from ..daemons import Cluster, wait_for
from ..full_disk import SmallDisk
from ..servers.mariadb import MariaDB
from .measuring import FIRST, Shape, occupied, typical, watching, write_backup

PAIRS = itertools.cycle([4000, 300])    # the worst order: each pair takes a page of SQLite
SHAPES = {
    'typical': Shape(typical),
    'tiny transactions': Shape(lambda rnd: 50, records=1),
    'large transactions': Shape(lambda rnd: 1000, records=20_000),
    'large transactions of short records': Shape(lambda rnd: 50, records=80_000),
    'pairs': Shape(lambda rnd: next(PAIRS)),
    '4.2 kB': Shape(lambda rnd: 4200),
    '8.2 kB': Shape(lambda rnd: 8200),
    'blobs': Shape(lambda rnd: rnd.lognormvariate(10.5, 1.5), records=2, blobs=True),
}


def reported_pricing(cluster: Cluster) -> Pricing:
    def ask() -> Pricing | None:
        room: Room
        room, = ClusterClient(client, print).ask(PlanRestore(None)).rooms
        return room.disk and room.disk.pricing

    with closing(cluster.client()) as client:
        pricing: Pricing = wait_for(ask, 'the storage has reported its price')
    return pricing


def total_of(name: str) -> int:
    return {'tiny transactions': 4, 'large transactions of short records': 20}.get(name, 40) * MiB


def test_the_price_of_a_mixture_in_sqlite(tmp_path: Path) -> None:
    size = write_backup(tmp_path / 'backup', Shape(typical), 4 * MiB)
    database = tmp_path / 'storage.sqlite'
    with Cluster(databases=[str(database)]) as cluster:
        pricing = reported_pricing(cluster)
        succeeds('--restore', tmp_path / 'backup', *address(cluster))
    with closing(sqlite3.connect(database)) as connection:
        pages, = connection.execute('PRAGMA page_count').fetchone()
    assert 1 <= price.stored(size, pricing) / (pages * pricing.page) <= 1.3


@pytest.mark.release
@pytest.mark.parametrize('name', SHAPES)
def test_a_restore_fits_into_its_price_in_sqlite(tmp_path: Path, name: str) -> None:
    """So does a second one, of other transactions, once the first is erased."""
    size = write_backup(tmp_path / 'first', SHAPES[name], total_of(name))
    write_backup(tmp_path / 'second', SHAPES[name], total_of(name), FIRST + (1 << 48))
    stored = price.stored(size, SQLITE)
    needed = stored + price.working(size, SQLITE, stored)
    with closing(SmallDisk(tmp_path / 'disk', FREE_SPACE_RESERVE + needed)) as disk, \
            Cluster(databases=[disk.folder + '/storage.sqlite'], admin=True) as cluster:
        succeeds('--restore', tmp_path / 'first', *address(cluster))
        cluster.wait_running()
        cluster.ask(Truncate(0))
        succeeds('--restore', tmp_path / 'second', *address(cluster))


@pytest.mark.release
@pytest.mark.parametrize('name', SHAPES)
def test_a_restore_fits_into_its_price_in_mariadb(tmp_path: Path, name: str) -> None:
    size = write_backup(tmp_path / 'backup', SHAPES[name], total_of(name))
    with MariaDB() as server, Cluster(databases=[server.database()]) as cluster:
        pricing = reported_pricing(cluster)
        with watching(lambda: occupied(server.directory)) as samples:
            succeeds('--restore', tmp_path / 'backup', *address(cluster))
    stored = price.stored(size, pricing)
    assert max(samples) - samples[0] <= stored + price.working(size, pricing, stored)
