"""A server with NEO_STAGING_FROM, beside the production whose backup it reads."""
import os
import re
import shutil
import subprocess
import time
import urllib.error
import urllib.request
from collections.abc import Callable, Iterator
from contextlib import ExitStack, closing
from datetime import UTC, datetime
from functools import partial
from itertools import count
from pathlib import Path
from typing import NamedTuple

import pytest
import ZODB
from ZODB.blob import Blob

from ...backup.access import Access
from ...backup.retention import merging
from ...backup.store.file_format import Name
from ...client.exception import ClusterUnavailable
from ...cluster.table.blob_settings import url_of
from ...local.control import TO_PAGE
from ..bucket_faults import Exchange, FaultyStore, Hold
from ..buckets import new_prefix, server
from ..daemons import DEADLINE, wait_for
from ..locations import located
from ..pages import text
from ..rehearsal.manual import Manual
from ..servers.s3_server import ACCESS_KEY, SECRET_KEY
from .servers import Server, files_of, lost_site

pytestmark = pytest.mark.release
type NewServer = Callable[..., Server]

COMPLETE = 'this staging copy is complete'
FAILING = 'cannot be filled from'
CONTENT = os.urandom(600_000)


def is_ready(site: Server) -> bool:
    """Return what the chart's readiness probe finds."""
    opener = urllib.request.build_opener(urllib.request.ProxyHandler({}))
    try:
        opener.open('http://%s:%d/up-to-date' % (site.host, site.port + TO_PAGE)).close()
    except urllib.error.HTTPError as error:
        error.close()
        return False
    return True


def expect_closed(site: Server) -> None:
    with pytest.raises(ClusterUnavailable, match='staging copy'):
        site.storage(read_only=True, wait_timeout=2)
    assert not is_ready(site)


def exit_status(site: Server) -> int:
    site.launch()
    assert site.process is not None
    return site.process.wait(DEADLINE)


# -- from a directory -----------------------------------------------------------------------------
def test_the_life_of_a_copy(new_server: NewServer, backup: Path) -> None:
    production = new_server('production', BACKUP=backup).start()
    evening = int(production.edit('first')) + 1
    production.wait_backup()
    staging = new_server('staging', STAGING_FROM=backup, KEEP_HISTORY='3d').start()
    assert staging.names() == 'first'
    assert staging.wait_status('OK').startswith('OK')
    assert 'a copy of %s, refreshed at' % backup in staging.ctl('print', 'summary')
    staging.edit('trial')

    wait_for(lambda: time.time() > evening + 1, 'a later second')
    production.edit('second')
    production.wait_backup()
    production.stop()
    before = files_of(backup)
    staging.stop()
    assert staging.start().names() == 'first trial'

    assert 'would be replaced' in staging.ctl('restore', '--in-place', '--dry-run')
    assert 'add -y' in staging.ctl('restore', '--in-place', status=1)
    with closing(staging.storage()):
        assert 'applications are connected' in staging.ctl('restore', '-y', status=1)
    assert staging.names() == 'first trial'
    staging.ctl('restore', '--in-place', '-y')
    assert staging.names() == 'first second'
    staging.ctl('restore', '--in-place', '-y', '--at', datetime.fromtimestamp(evening, UTC))
    assert staging.names() == 'first'
    staging.wait_status('OK')
    assert files_of(backup) == before

    staging.ctl('set', 'staging', 'false')
    staging.wait_status('this site is NOT backed up')
    assert staging.names() == 'first'


def test_it_refuses_the_volume_of_production(new_server: NewServer, backup: Path) -> None:
    production = lost_site(new_server, backup, 'production')
    before = files_of(backup)
    production.variables |= {'BACKUP': None, 'STAGING_FROM': backup, 'KEEP_HISTORY': '1h'}
    assert exit_status(production) == 2
    assert 'has a site that is not a staging copy' in production.log()
    assert 'keep-history' not in production.log()
    assert files_of(backup) == before

    production.variables |= {'BACKUP': backup, 'STAGING_FROM': None, 'KEEP_HISTORY': None}
    production.start().edit('later')
    production.wait_backup()
    assert production.names() == 'later page'


def test_it_waits_for_a_backup(new_server: NewServer, tmp_path: Path) -> None:
    backup = tmp_path / 'later'
    staging = new_server('staging', STAGING_FROM=backup).start()
    assert 'there is no directory' in staging.wait_status(FAILING)
    backup.mkdir()
    production = new_server('production', BACKUP=backup).start()
    production.wait_log('following cluster')
    staging.stop()
    staging.start().wait_status(FAILING)        # production has no transaction yet
    expect_closed(staging)
    # Only the root is committed: of two commits, the copy might get just the first.
    assert production.names() == ''
    staging.wait_log(COMPLETE, 90)
    tid = production.ctl('print', 'ids').partition('last_tid = ')[2].split()[0]
    assert 'restored and compared: 1 transaction, up to ' + tid in staging.log()
    assert staging.names() == ''


# -- from a bucket --------------------------------------------------------------------------------
class Bucket(NamedTuple):
    """The backup of a stopped site that has `page`, and CONTENT in a bucket of blobs."""
    url: str
    key: Path
    blobs: FaultyStore


@pytest.fixture(scope='module')
def bucket(tmp_path_factory: pytest.TempPathFactory) -> Iterator[Bucket]:
    folder = tmp_path_factory.mktemp('production')
    with FaultyStore(server().endpoint) as blobs:
        found = Bucket(url_of(new_prefix()), folder / 'backup.key', blobs)
        found.key.write_text('0123456789abcdef' * 4)
        with ExitStack() as stack:
            site = Server(stack, folder / 'volume', folder / 'log', BACKUP=found.url,
                          ENCRYPTION_KEY=found.key, AWS_ENDPOINT_URL=server().endpoint).start()
            site.edit('page')
            site.ctl('set', 'blob-store', url_of(new_prefix()), '--endpoint', blobs.endpoint,
                     '--above', '0')
            site.wait_log('following cluster')
            with site.root() as root:
                root['file'] = Blob(CONTENT)
            site.stop()                 # this saves the last commit
        blobs.requests.clear()
        yield found


@pytest.fixture
def store() -> Iterator[FaultyStore]:
    with FaultyStore(server().endpoint) as store:
        yield store


@pytest.fixture
def staging(new_server: NewServer, bucket: Bucket, store: FaultyStore) -> Iterator[Server]:
    """It is not started yet.  Whatever it does, it must not change either store."""
    yield new_server('staging', STAGING_FROM=bucket.url, ENCRYPTION_KEY=bucket.key,
                     AWS_ENDPOINT_URL=store.endpoint)
    assert {method for method, _ in [*store.requests, *bucket.blobs.requests]} <= {'GET', 'HEAD'}


def expect_site(site: Server) -> None:
    with site.root() as root:
        assert sorted(root) == ['file', 'page']
        assert isinstance(root['file'], Blob)
        with root['file'].open() as file:
            assert file.read() == CONTENT


def test_a_killed_copy_resumes(staging: Server, store: FaultyStore, bucket: Bucket) -> None:
    store.inject(hold := Hold(), path='blobs/')
    staging.wrapper = ['env', '-u', 'TMPDIR']           # so its temporary files are on the volume
    staging.start()
    wait_for(lambda: 'unfinished since' in staging.ctl('print', 'summary', status=None), 'a copy')
    expect_closed(staging)
    assert 'another restore is running' in staging.ctl('restore', '-y', status=1)
    staging.kill()

    staging.start().wait_log('resuming the refresh')
    assert 'gets the latest state' in staging.log()
    expect_closed(staging)
    store.heal()
    hold.release()
    expect_site(staging)
    wait_for(lambda: is_ready(staging), 'readiness')
    assert not [path for path in staging.directory.glob('neo*-*') if path.is_dir()]
    assert 'need room for all of them' in staging.log()
    assert 'stop this command' not in staging.log()

    # Production's blobs are not the copy's to delete.
    with staging.root() as root:
        del root['file']
    staging.ctl('resume', '-y')
    staging.ctl('pack', '--days', '0', '-y')
    assert bucket.blobs.endpoint not in staging.ctl('print', 'summary')
    staging.ctl('restore', '-y')
    expect_site(staging)


@pytest.mark.parametrize('variable, value, reason', [
    ('ENCRYPTION_KEY', None, 'NEO_ENCRYPTION_KEY'),
    ('ENCRYPTION_KEY', 'other.key', 'key'),
    ('STAGING_FROM', 's3://neo/empty', 'there is no backup in s3://neo/empty'),
    ('STAGING_FROM', 's3://missing/site', 'NoSuchBucket')])
def test_a_wrong_setting(staging: Server, tmp_path: Path, variable: str, value: str | None,
                         reason: str) -> None:
    (tmp_path / 'other.key').write_text('fedcba9876543210' * 4)
    right = staging.variables[variable]
    staging.variables[variable] = tmp_path / value if value == 'other.key' else value
    assert reason in staging.start().wait_status(FAILING).partition('keeps trying')[2]
    assert reason in staging.wait_log(FAILING)
    expect_closed(staging)
    staging.stop()
    staging.variables[variable] = right
    expect_site(staging.start())


def test_the_laptop_of_the_manual(new_server: NewServer, bucket: Bucket, store: FaultyStore,
                                  tmp_path: Path) -> None:
    """A plain process gets the variables and the files of the container."""
    manual = Manual(lambda _: text('staging.md'))
    section = 'staging', 'Copy production to a laptop'
    _, make_secret = manual.block(*section)
    protect, run = manual.block(*section, 2)
    (tmp_path / 'keys').mkdir()
    shutil.copy(bucket.key, tmp_path / 'keys/backup.key')
    (tmp_path / 'keys/backup-aws.conf').write_text(
        '[profile neobackup]\nendpoint_url = %s\naws_access_key_id = %s\n'
        'aws_secret_access_key = %s\n'
        % (store.endpoint, ACCESS_KEY, SECRET_KEY))
    subprocess.run(make_secret + ' && ' + protect, shell=True, cwd=tmp_path, check=True)

    run = run.replace('s3://BUCKET/PREFIX', bucket.url)
    mounts = {inner: tmp_path / outer for outer, inner in re.findall(r'-v (\S+):(\S+):ro', run)}
    variables = {name.removeprefix('NEO_'): mounts.get(value, value)
                 for name, value in re.findall(r'-e (\w+)=(\S+)', run)}
    del variables['ADVERTISE']          # only Docker's network has that name
    laptop = new_server('laptop', AWS_ACCESS_KEY_ID='other', AWS_SECRET_ACCESS_KEY='other',
                        **variables).start()
    laptop.wait_log(manual.quoted(*section, 'this staging copy'))
    with closing(ZODB.DB(laptop.storage(secret_file=str(variables['SECRET_FILE'])))) as database:
        with database.transaction() as connection, connection.root()['file'].open() as file:
            assert file.read() == CONTENT


class Merge:
    """A fault by which production merges its files, and removes them, just before the copy's
    request with this `number`.  `reset` brings the files back."""

    def __init__(self, url: str) -> None:
        self.number = 0
        self.has_happened = False
        self._requests = 0
        self._opened = partial(Access(endpoint=server().endpoint).opened, located(url))
        with self._opened() as directory:
            medium = directory.medium
            self._files = {name: medium.get(name) for name in medium.names() if Name.parse(name)}

    def __call__(self, exchange: Exchange) -> None:
        self._requests += 1
        if self._requests == self.number:
            self.has_happened = True
            with self._opened() as directory, directory.expiring():
                list(merging._merge(directory, directory.branches[0].files))
                list(merging.remove_merged(directory, time.time() + 2 * merging.GRACE))
                assert not self._files.keys() & directory.medium.names()

    def reset(self, number: int) -> None:
        with self._opened() as directory:
            for name in filter(Name.parse, directory.medium.names()):
                directory.medium.remove(name)
            for name, data in self._files.items():
                directory.medium.put(name, data)
        self.number = number
        self.has_happened = False
        self._requests = 0


def test_production_removes_files_at_any_moment(new_server: NewServer, store: FaultyStore) -> None:
    url = url_of(new_prefix())
    production = new_server('production', AWS_ENDPOINT_URL=server().endpoint).start()
    for name in 'abc':
        production.edit(name)
        production.run('neobackup', url, '-c', 'main')
    production.stop()
    store.inject(merge := Merge(url), 'GET', '.neobackup')

    merge.reset(1)
    staging = new_server('staging', STAGING_FROM=url, AWS_ENDPOINT_URL=store.endpoint).start()
    assert staging.names() == 'a b c'
    assert 'merged or expired' in staging.log()
    outputs = []
    for number in count(2):
        staging.edit('trial')
        merge.reset(number)
        outputs.append(staging.ctl('restore', '-y'))
        assert staging.names() == 'a b c'
        if not merge.has_happened:
            break
    assert 'damaged' not in ''.join(outputs)
    assert any('merged or expired' in output and 'resuming' in output for output in outputs)


def test_a_merge_does_not_let_a_damaged_backup_erase_the_copy(new_server: NewServer,
                                                              store: FaultyStore) -> None:
    url = url_of(new_prefix())
    production = new_server('production', AWS_ENDPOINT_URL=server().endpoint).start()
    production.edit('page')
    production.run('neobackup', url, '-c', 'main')
    staging = new_server('staging', STAGING_FROM=url, AWS_ENDPOINT_URL=store.endpoint).start()
    staging.edit('trial')
    with production.root() as root:
        root['file'] = Blob(CONTENT)
    production.run('neobackup', url, '-c', 'main')
    with Access(endpoint=server().endpoint).opened(located(url)) as directory:
        content = max(directory.medium.files('blobs', recursive=True), key=lambda file: file.size)
        directory.medium.remove(content.name)
        directory.medium.put(content.name, bytes(content.size))

    store.inject(merge := Merge(url), 'GET', '.neobackup')
    merge.reset(1)
    said = staging.ctl('restore', '-y', status=1)
    assert 'merged or expired' in said and 'erasing' not in said
    assert staging.names() == 'page trial'
