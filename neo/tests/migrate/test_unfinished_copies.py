"""A copy that NEO 2.5 or 2.6 left unfinished is resumed by the same command of this release."""
from contextlib import closing
from pathlib import Path

import pytest
import ZODB
from persistent.mapping import PersistentMapping
from ZODB.blob import Blob
from ZODB.FileStorage import FileStorage
from ZODB.interfaces import IStorage
from ZODB.utils import z64

from ...protocol.versions import NEO_2_5, NEO_2_6
from ..commands import run_command
from ..daemons import Cluster, wait_for
from ..former import Releases

pytestmark = pytest.mark.release
PAGES = 6000        # one transaction each: many batches, so that the copy can be killed halfway


def read_pages(storage: IStorage) -> list[tuple[int, bytes]]:
    """Return the number and the serial of each page, and close the storage."""
    pages = []
    with closing(ZODB.DB(storage)) as db, db.transaction() as connection:
        with connection.root.file.open() as file:
            assert file.read() == b'data'
        page = connection.root.last
        while page is not None:
            pages.append((page['number'], page._p_serial))
            page = page['previous']
    return pages


@pytest.fixture(scope='module')
def site(tmp_path_factory: pytest.TempPathFactory) -> Path:
    """Make a directory with a FileStorage, and a backup of the same data by NEO 2.5."""
    directory = tmp_path_factory.mktemp('site')
    with closing(ZODB.DB(str(directory / 'Data.fs'), blob_dir=str(directory / 'blobs'))) as db:
        with db.transaction() as connection:
            connection.root.file = Blob(b'data')
            connection.root.last = None
        for number in range(PAGES):
            with db.transaction() as connection:
                root = connection.root
                root.last = PersistentMapping(number=number, previous=root.last)
    with Cluster(name='origin', spawn=Releases(NEO_2_5)) as origin:
        for name, *arguments in (
                ['neomigrate', '-s', directory / 'Data.fs', '-b', directory / 'blobs', '-d'],
                ['neobackup', directory / 'backup', '-m']):
            process = origin.process(name, 'neo.scripts.' + name, *arguments, origin.masters,
                                     '-c', 'origin')
            assert process.wait() == 0, process.log()
    return directory


@pytest.mark.parametrize('command', [
    'neomigrate -s {site}/Data.fs -b {site}/blobs -d {masters} -c test',
    'neomigrate -s {site}/Data.fs -b {site}/blobs -d {masters} -c test --no-history',
    'neobackup --restore {site}/backup -m {masters} -c test',
    'neobackup --restore {site}/backup -m {masters} -c test --no-history',
], ids=['import', 'import-no-history', 'restore', 'restore-no-history'])
@pytest.mark.parametrize('release', [NEO_2_5, NEO_2_6], ids=['2.5', '2.6'])
def test_it_resumes_after_an_upgrade(site: Path, command: str, release: int) -> None:
    source = FileStorage(str(site / 'Data.fs'), blob_dir=str(site / 'blobs'), read_only=True)
    last = source.lastTransaction()
    expected = read_pages(source)
    releases = Releases(release)
    with Cluster(admin=True, spawn=releases) as cluster:
        name, *arguments = [word.format(site=site, masters=cluster.masters)
                            for word in command.split()]
        with closing(cluster.client(read_only=True)) as copy:
            process = cluster.process('old', 'neo.scripts.' + name, *arguments)
            wait_for(lambda: copy.lastTransaction() != z64, 'the copy has begun', interval=.002)
            process.kill()

        releases.upgraded = {daemon.name for daemon in cluster.daemons}
        cluster.restart(*cluster.daemons)
        cluster.wait_running()
        assert z64 < cluster.client(read_only=True).lastTransaction() < last

        done = run_command(name, *arguments)
        assert done.returncode == 0, done.stderr
        assert read_pages(cluster.client()) == expected
        assert 'incomplete' not in cluster.ctl('print', 'summary')[0]
