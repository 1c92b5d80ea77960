"""`neobackup s3://BUCKET/PREFIX`.  Other tests run `on_both_media`."""
import re
import signal
import time
from collections.abc import Iterator
from contextlib import closing
from typing import Any

import pytest

from neo.backup.backup import LAST_FILE
from neo.backup.jobs.backing_up import GRACE
from neo.backup.medium.file_locks import LOCK
from neo.bucket import s3
from neo.bucket.prefix import BucketClient
from neo.client.exception import BucketUnavailable
from neo.jobs.bucket_deletion import pins
from neo.scripts.backup_options import parse
from neo.scripts.neomigrate import INTERRUPTED

from ..bucket_faults import Exchange, FaultyStore, away, denied, full, lose_answer, slow_down
from ..buckets import new_prefix, running, server, use_bucket
from ..daemons import Cluster, wait_for
from ..servers.minio import MinIO
from ..servers.seaweedfs import ACCESS_KEY, SECRET_KEY
from .media import copy, in_bucket
from .sites import Site, address, fails, succeeds
from .test_buckets import Store, store as store
from .test_retirement import ctl, holds


@pytest.fixture
def proxy(single: Site) -> Iterator[FaultyStore]:
    """The backup of `single` is in a bucket behind it."""
    with FaultyStore(server().endpoint) as proxy:
        single.folder = in_bucket(endpoint=proxy.endpoint)
        yield proxy


def reported(site: Site) -> int:
    backup = site.cluster.describe().backup
    return int(backup.last.tid) if backup and backup.last else 0


def follow(site: Site, *options: Any) -> Any:
    prefix: Any = site.folder
    return site.cluster.process('backup', 'neo.scripts.neobackup', *prefix.words,
                                *address(site.cluster), '--follow', *options)


# -- the command line -----------------------------------------------------------------------------
@pytest.mark.parametrize('line, message', [
    ('s3://backups', 'needs a prefix'), ('s3://key:secret@backups/a', 'must not contain'),
    ('s3:/backups/a', 'or in s3://'), ('gs://backups/a', 'or in s3://'),
    ('s3//backups/a', 'or in s3://'),
    ('folder --endpoint http://127.0.0.1:1', 'is an option of'),
    ('s3://backups/a --blob-endpoint http://127.0.0.1:1', 'is an option of'),
    ('s3://backups/a --blob-store s3://backups/a/blobs', 'overlaps')])
def test_wrong_locations(line: str, message: str) -> None:
    said = fails('--check', *line.split())
    assert message in said and 'key:secret' not in said


def test_which_store_an_endpoint_belongs_to() -> None:
    one, other = 'http://127.0.0.1:1', 'http://127.0.0.1:2'
    words = ['--check', '--blob-store', 's3://media/a', '--endpoint', one]
    for backup in 'folder', 's3://backups/a':
        assert parse([backup, *words])[1].blob_bucket.endpoint == one
    _, options = parse(['s3://media/a', *words, '--blob-endpoint', other])
    assert (options.bucket.endpoint, options.blob_bucket.endpoint) == (one, other)


def test_only_the_backup_uses_its_profile(single: Site, store: Store, proxy: FaultyStore,
                                          monkeypatch: pytest.MonkeyPatch) -> None:
    site, regions = single, set()
    site.commit({0: b'root'}, {1: b'blob'})
    site.folder = in_bucket(endpoint='')
    (site.directory / 'aws.conf').write_text(
        '[profile neobackup]\nregion = far\nendpoint_url = %s\naws_access_key_id = %s\n'
        'aws_secret_access_key = %s\n' % (proxy.endpoint, ACCESS_KEY, SECRET_KEY))
    monkeypatch.setenv('AWS_CONFIG_FILE', str(site.directory / 'aws.conf'))
    for name, watched in ('blobs', store), ('backup', proxy):
        def note(exchange: Exchange, name: str = name) -> None:
            regions.add((name, exchange.headers['Authorization'].split('/')[2]))
        watched.inject(note, 'GET')
    site.back_up()
    assert regions == {('blobs', 'us-east-1'), ('backup', 'far')}
    expected = site.contents()
    monkeypatch.setenv('AWS_SECRET_ACCESS_KEY', 'of another store')
    assert site.restored() == expected


@pytest.mark.release
def test_backups_and_blobs_never_overlap(single: Site, proxy: FaultyStore) -> None:
    """They name the store by different addresses."""
    site, top = single, new_prefix()

    def backup(path: str) -> Any:
        return in_bucket(top, prefix=top.prefix + path, endpoint=proxy.endpoint)

    def set_store(path: str, status: int) -> str:
        return ctl(site.cluster, 'set', 'blob-store', str(backup(path)), '--endpoint', top.endpoint,
                   status=status)
    site.commit({0: b'root'})
    set_store('/a/media', 0)
    for path in '/a', '/a/media', '/a/media/blobs/backup':
        assert 'keeps its blobs' in fails(backup(path), *address(site.cluster))
    assert not proxy.count('PUT')
    site.folder = backup('/a/media-backup/test')
    site.back_up()
    for path in '', '/blobs', '/x/y':
        assert 'overlaps the backup' in set_store('/a/media-backup/test' + path, 1)
    assert 'is not empty' in set_store('/a/media-backup', 1)
    site.open().medium.remove(LOCK)     # some copy tools omit empty files
    assert 'overlaps the backup' in set_store('/a/media-backup/test/x', 1)

    inside = backup('/a/media-backup/test/x').bucket    # NEO 2.2 sets it without looking
    with Cluster(admin=True) as new:
        use_bucket(new, inside)
        assert 'keeps its blobs' in fails('--restore', site.folder, *address(new))
    use_bucket(site.cluster, inside._replace(id=b'another!'))
    assert 'keeps its blobs' in fails(site.folder, *address(site.cluster))


@pytest.mark.release
def test_a_backup_inside_another_keeps_its_files(single: Site) -> None:
    site, outer = single, in_bucket()
    site.commit({0: b'root'}, {1: b'blob'})
    inner, among_marks = [in_bucket(outer.bucket, prefix=outer.bucket.prefix + path)
                          for path in ('/inner', '/blobs/lost')]
    for site.folder in outer, inner, outer, inner:
        site.back_up('--full')
        site.expire(time.time() + 86400)
    for site.folder in outer, inner:
        assert len(site.files()) <= 2 and site.restored() == site.contents()
    assert 'belongs to the backup' in fails(among_marks, *address(site.cluster))


# -- copies ---------------------------------------------------------------------------------------
def reverse_listing(exchange: Exchange) -> None:
    exchange.forward()
    pattern = re.compile(b'<Contents>.*?</Contents>', re.DOTALL)
    entries = pattern.findall(exchange.answer)
    exchange.answer = pattern.sub(lambda _: entries.pop(), exchange.answer)


def test_a_directory_is_copied_into_a_bucket_and_back(single: Site, proxy: FaultyStore) -> None:
    site, directory = single, single.directory / 'original'
    prefix: Any = site.folder
    (site.directory / 'key').write_text('k' * 32)
    key = '--encryption-key', site.directory / 'key'
    site.commit({0: b'root'}, {1: b'first', 2: b''})
    succeeds(directory, *address(site.cluster), *key)
    copy(directory, prefix)
    with closing(BucketClient(prefix.bucket)) as client:
        for marker in '', 'blobs/', 'blobs/00/', 'blobs/damaged/', 'leases/', 'blobs_$folder$':
            client.put(marker, b'')
    proxy.inject(reverse_listing, 'GET', 'list-type')
    site.commit({}, {3: b'second'})
    assert '1 transaction added' in site.back_up(*key, '--keep', '1d')
    assert 'equals cluster' in succeeds('--check', prefix, *address(site.cluster), *key)
    assert site.restored(*key) == site.contents()
    site.folder = copy(prefix, site.directory / 'back')
    site.commit({}, {4: b'third'})
    assert '1 transaction added' in site.back_up(*key)
    assert site.restored(*key) == site.contents()


@pytest.mark.release
def test_hold_and_pin_belong_to_the_backup_and_not_to_its_copies(
        single: Site, store: Store, proxy: FaultyStore) -> None:
    site, cluster = single, single.cluster
    original: Any = site.folder
    site.commit({0: b'root 1'}, {1: b'blob'})
    site.back_up('--reference-blobs')
    created = time.time()
    site.folder = in_bucket(original.bucket, endpoint=server().endpoint)
    assert 'pin' not in site.back_up()
    (name, hold), = holds(cluster).items()
    assert name == str(original) and hold['history'] and len(hold['pins']) == 1

    site.commit({2: b'later'})
    elsewhere = in_bucket(original.bucket, endpoint=running(MinIO).endpoint)
    wait_for(lambda: time.time() > created + 1, 'the next second')
    for destination in in_bucket(), elsewhere, site.directory / 'copy':
        site.folder, before = copy(original, destination), set(pins.names(store.client))
        assert 'was moved or copied' in site.back_up()
        new_pin, = set(pins.names(store.client)) - before
        ctl(cluster, 'retire', new_pin, '--force')
        assert holds(cluster)[name] == hold

    with closing(BucketClient(original.bucket)) as client:
        client.delete(map(str, original.glob('*.neobackup')))
    fails('--check', original, *address(cluster))
    assert name in cluster.ctl('print', 'summary')[0]
    ctl(cluster, 'retire', name + '/', '--force')
    assert name not in cluster.ctl('print', 'summary')[0] and name not in holds(cluster)


# -- outages --------------------------------------------------------------------------------------
@pytest.mark.release
def test_follow_collects_commits_and_saves_them_when_it_is_stopped(
        single: Site, proxy: FaultyStore) -> None:
    site = single
    assert parse([str(site.folder), *address(site.cluster), '--follow'])[1].interval == 60
    first = site.commit({0: b'root'})
    follower = follow(site, '--interval', 3600)
    wait_for(lambda: reported(site) == first, 'the first file')
    until = time.monotonic() + 1.5      # three rounds
    wait_for(lambda: site.commit({1: b'more'}) and time.monotonic() > until, 'commits', interval=.2)
    last = site.commit({}, {2: b'blob'})
    assert reported(site) == first
    follower.signal(signal.SIGTERM)
    assert follower.wait() == 0, follower.log()
    assert reported(site) == last and len(site.files()) == 2
    assert site.restored() == site.contents()


@pytest.mark.release
def test_follow_outlasts_outages_and_reports_only_what_is_saved(
        single: Site, proxy: FaultyStore) -> None:
    site, saved, follower = single, 0, None
    for requests in [('', ''), ('PUT', '/blobs/'), ('GET', '/0001-')]:
        proxy.inject(full, *requests)   # other failures are retried for 30 s
        follower = follower or follow(site, '--interval', 1)
        failures = follower.log().count('trying again')
        tid = site.commit({0: b'root'}, {1: b'after %d' % saved})
        site.cluster.wait_log(follower, 'trying again', failures + 1)
        assert reported(site) == saved
        proxy.heal()
        proxy.inject(lose_answer, 'PUT', '.neobackup', 1)
        wait_for(lambda tid=tid: reported(site) == tid, 'the backup')
        saved = tid
    assert follower and len(site.files()) == 3 and site.restored() == site.contents()
    proxy.inject(away)
    site.commit({2: b'not saved'})
    follower.signal(signal.SIGTERM)
    assert follower.wait() == INTERRUPTED
    assert 'may not be saved' in follower.log() and reported(site) == saved


@pytest.mark.release
@pytest.mark.parametrize('interval', [0, 3600])
def test_follow_fails_if_it_is_stopped_with_unsaved_commits(single: Site, proxy: FaultyStore,
                                                            interval: int) -> None:
    first = single.commit({0: b'root'})
    follower = follow(single, '--interval', interval)
    wait_for(lambda: reported(single) == first, 'the first file')
    proxy.inject(slow_down, 'PUT', '.neobackup')
    single.commit({1: b'not saved'})
    follower.signal(signal.SIGTERM)
    assert follower.wait() == INTERRUPTED and 'may not be saved' in follower.log()


@pytest.mark.release
def test_follow_is_stopped_during_a_long_turn_of_an_expiry(single: Site,
                                                           proxy: FaultyStore) -> None:
    first = single.commit({0: b'root'})
    follower = follow(single)
    wait_for(lambda: reported(single) == first, 'the first file')
    with single.open().expiring():
        last = single.commit({1: b'waiting'})
        follower.signal(signal.SIGTERM)
        closed = time.monotonic() + GRACE + LAST_FILE + 1
        wait_for(lambda: time.monotonic() > closed, 'the end of its client', interval=.5)
    assert follower.wait() == 0 and reported(single) == last, follower.log()


@pytest.mark.release
def test_a_check_that_cannot_reach_the_store_raises_the_alert(
        single: Site, proxy: FaultyStore, monkeypatch: pytest.MonkeyPatch) -> None:
    single.commit({0: b'root'})
    single.back_up()
    monkeypatch.setattr(s3, 'FIRST_DELAY', .001)
    monkeypatch.setattr('neo.backup.medium.bucket.TIMEOUT', .1)
    proxy.inject(away)
    assert 'is unavailable' in fails('--check', single.folder, *address(single.cluster))
    assert str(single.folder) in single.cluster.ctl('print', 'summary', '--check')[0]


@pytest.mark.release
@pytest.mark.parametrize('fault', [full, denied])
def test_an_unreadable_store_is_neither_damage_nor_loss(
        single: Site, proxy: FaultyStore, fault: Any, monkeypatch: pytest.MonkeyPatch) -> None:
    site = single
    site.commit({0: b'root'}, {1: b'blob'})
    site.back_up()
    before = sorted(site.folder.glob('*'))
    monkeypatch.setattr(s3, 'FIRST_DELAY', .001)
    for path in '/0001-', '/blobs/', 'blobs%2F':
        proxy.inject(fault, 'GET', path)
        said = fails('--check', site.folder)
        if path != 'blobs%2F':          # a listing
            said += site.refused('--lost-blobs')
        assert not re.search(' (damaged|missing|lost|corrupt)', said), said
        proxy.heal()
    assert sorted(site.folder.glob('*')) == before


@pytest.mark.release
@pytest.mark.parametrize('options', [(), ('--no-history',)])
def test_a_restore_continues_after_an_outage(single: Site, proxy: FaultyStore, options: Any,
                                             monkeypatch: pytest.MonkeyPatch) -> None:
    site = single
    site.commit({0: b'root'})
    site.commit({}, {1: b'blob'})
    site.back_up()
    monkeypatch.setattr(s3, 'FIRST_DELAY', .001)
    proxy.inject(full, 'GET', '/blobs/', 5 * s3.ATTEMPTS)
    with Cluster() as new:
        command = '--restore', site.folder, *address(new), '--lost-blobs', *options
        if options:
            said = fails(*command)
            proxy.heal()
            said += succeeds(*command)
        else:
            said = succeeds(*command)
        assert 'is unavailable' in said and 'lost' not in said
        assert Site(new, site.directory).contents()[1][2] == b'blob'


@pytest.mark.release
def test_a_file_that_could_not_be_read_is_read_again(
        single: Site, proxy: FaultyStore, monkeypatch: pytest.MonkeyPatch) -> None:
    single.commit({0: b'root'})
    single.back_up()
    monkeypatch.setattr(s3, 'FIRST_DELAY', .001)
    directory = single.open()
    for path in single.folder.glob('catalog/*'):
        directory.medium.remove(str(path))
    proxy.inject(full, 'GET', '/0001-')
    with pytest.raises(BucketUnavailable):
        directory.refresh()
    proxy.heal()
    directory.refresh()
    assert directory.current and not directory.current.problem
