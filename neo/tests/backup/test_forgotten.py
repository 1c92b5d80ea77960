"""Prefixes that are lost or retired, and pins that a backup cannot delete."""
import json
import signal
import time
from collections.abc import Iterator
from contextlib import closing, redirect_stderr, redirect_stdout, suppress
from pathlib import Path
from typing import Any

import pytest
from ZODB.FileStorage import FileStorage
from ZODB.POSException import POSKeyError
from ZODB.utils import p64

from neo.backup.store.directory import Directory
from neo.bucket.names import BLOBS
from neo.client.exception import BucketForgotten, BucketRefused
from neo.cluster.table.blob_settings import forgotten_buckets, url_of
from neo.jobs.bucket_deletion import pins
from neo.scripts import neomigrate

from ..advice import advised
from ..advice.test_holds import Terminal
from ..bucket_faults import away, denied, error
from ..buckets import new_prefix
from ..daemons import Cluster, wait_for
from ..ports import closed_port
from ..process.test_blob_commands import Operator
from .sites import address, fails, run, succeeds
from .test_buckets import Store
from .test_contents import path_of
from .test_follow import await_backup, current

GONE = error(404, 'NoSuchBucket')


@pytest.fixture
def site(tmp_path: Path, capsys: Any) -> Iterator[Operator]:
    with Cluster(admin=True, mysql=()) as cluster:
        cluster.wait_running()
        yield Operator(cluster, tmp_path, capsys)


@pytest.fixture
def store(site: Operator) -> Iterator[Store]:
    store = Store(site)
    with store, closing(store.client):
        yield store


def forgetting(message: str) -> list[str]:
    return list(advised(message, 'gone for good, run `neoctl blobs forget %s`'))


def lose(site: Operator, store: Store) -> list[str]:
    """Forget the store, and return the command that undoes that."""
    store.inject(GONE)
    site.ctl('set', 'blob-store', 'cluster')
    said = site.ctl(*forgetting(site.ctl('print', 'blobs', status=1)))
    store.requests.clear()
    return list(advised(said, 'run `neoctl blobs forget %s --undo`'))


def files(storage: Any) -> dict[int, bytes]:
    found = {}
    with closing(storage):
        for oid in range(1, Operator.OIDS):
            with suppress(POSKeyError), storage.openCommittedBlobFile(
                    p64(oid), storage.load(p64(oid))[1]) as file:
                found[oid] = file.read()
    return found


@pytest.mark.release
def test_a_lost_store_is_replaced_at_another_address(site: Operator, store: Store) -> None:
    """The manual's "The bucket is lost"."""
    site.commit({0: b'root'}, {1: b'older'})
    site.commit({}, {1: b'saved'})
    site.back_up()
    site.commit({4: b'later'}, {2: b'lost', 3: b'saved'})
    store.inject(GONE)
    store.client.delete([listed.key for listed in store.client.list()])
    forget = forgetting(fails(site.folder, *address(site.cluster), '--lost-blobs'))
    with pytest.raises(BucketRefused, match='neoctl blobs forget'):
        files(site.cluster.client())

    replacement = store.client.bucket       # the same name, without the proxy
    site.ctl(*advised(site.ctl(*forget, status=1), 'replacement with `neoctl set blob-store URL`',
                      URL=url_of(replacement)), '--endpoint', replacement.endpoint)
    assert 'choose one with --endpoint' in site.ctl(*forget[:3], status=1)
    plan = json.loads(site.ctl(*forget, '-n', '--json'))
    assert (plan['oids'], plan['bytes'], plan['older_revisions']) == (['0x1', '0x2', '0x3'], 14, 1)
    assert forgetting(site.ctl('blobs', 'check', status=1)) == forget
    assert '3 current blobs' in site.ctl(*forget)
    store.requests.clear()
    with pytest.raises(BucketForgotten, match='declared gone for good'):
        files(site.cluster.client())
    for command in 'blobs check', 'blobs move', 'print blobs', 'print summary':
        assert 'forgotten' in site.ctl(*command.split())
    site.ctl('print', 'holds')

    assert 'backed up 1 blob revision without a file' in site.back_up()
    assert 'blob 0x2' in succeeds('--check', site.folder, *address(site.cluster))
    site.truncate(0)
    restore = '--restore', site.folder, *address(site.cluster)
    assert '--lost-blobs' in fails(*restore)
    assert '0x2' in succeeds(*restore, '--lost-blobs')
    assert 'none is missing' in site.ctl('blobs', 'check')
    site.ctl('blobs', 'resume')
    assert files(site.cluster.client()) == {1: b'saved', 3: b'saved'}
    assert site.cluster.client().load(p64(4))[0] == b'later' and not store.requests


@pytest.mark.release
def test_a_retired_bucket_does_not_stop_referencing_backups(site: Operator, store: Store) -> None:
    """The manual's "Retire a prefix", without waiting."""
    first = site.commit({0: b'root 1'}, {1: b'older'})
    site.commit({}, {1: b'moved'})
    site.back_up('--reference-blobs')
    site.use(new_prefix())
    refusal = site.ctl('blobs', 'forget', url_of(store.client.bucket), '--force', status=1)
    site.ctl(*advised(refusal, 'stops using it after `neoctl blobs move`'))
    site.storage.sync()
    site.pack()
    store.inject(GONE)
    last = site.commit({2: b'later'})
    forget = forgetting(fails(site.folder, *address(site.cluster)))
    assert current(site).last == last       # the commits are saved even so
    assert '0 current blobs and 0 older revisions' in site.ctl(*forget)
    store.requests.clear()
    site.back_up()
    assert 'lost: 2 blob revisions' in succeeds('--check', site.folder)
    assert site.restored('--lost-blobs') == site.contents()
    site.back_up('--full')
    assert site.restored() == site.contents()
    assert '--lost-blobs' in site.refused('--at', hex(first))
    copy = '--blob-store', url_of(store.client.bucket), '--endpoint', store.client.bucket.endpoint
    assert site.restored('--at', hex(first), *copy)[1][2] == b'older' and not store.requests


@pytest.mark.release
def test_a_prefix_that_the_cluster_has_dropped_may_vanish(site: Operator, store: Store) -> None:
    site.commit({0: b'root 1'}, {1: b'moved'})
    site.back_up('--reference-blobs')
    pin, = [name for name in pins.names(store.client) if name.startswith('backup')]
    for command in ('set blob-store cluster', 'blobs move', 'blobs unpin ' + pin):
        site.ctl(*command.split())
    site.pack()
    site.ctl('set', 'blob-grace', '1s')
    wait_for(lambda: not site.settings().buckets, 'the end of the prefix', 100)
    store.inject(GONE)
    assert 'no longer used by the cluster' in site.back_up()
    assert 'run a backup with --lost-blobs' in fails('--check', site.folder)
    store.inject(error(500, 'InternalError'))
    assert 'InternalError' in fails(site.folder, *address(site.cluster), '--lost-blobs')
    assert 'only referenced' in succeeds('--list', site.folder)
    store.inject(GONE)
    assert 'count as lost' in site.back_up('--lost-blobs')
    site.back_up()
    for cluster in (), address(site.cluster):
        assert 'only referenced' not in succeeds('--check', site.folder, *cluster)
    assert site.restored('--lost-blobs') == site.contents()
    store.heal()
    assert 'pinned again' in fails(site.folder, *address(site.cluster))
    assert 'only referenced' in succeeds('--list', site.folder)


def test_a_store_that_refuses_listings_has_lost_nothing(site: Operator, store: Store) -> None:
    site.commit({0: b'root'}, {1: b'blob'})
    site.back_up('--reference-blobs')
    store.inject(denied, 'GET', 'blobs%2F')
    assert 'cannot verify' in fails(site.folder, *address(site.cluster), '--lost-blobs')
    assert not list(site.folder.glob('blobs/lost/*'))


def test_a_store_returns_during_the_question(site: Operator, store: Store,
                                             monkeypatch: pytest.MonkeyPatch) -> None:
    site.commit({0: b'root'}, {1: b'blob'})
    site.ctl('set', 'blob-store', 'cluster')
    store.inject(GONE)
    terminal = Terminal(monkeypatch, store.heal)
    with redirect_stdout(terminal), redirect_stderr(terminal):
        site.ctl('blobs', 'forget', url_of(store.client.bucket), status=1)
    assert 'is readable' in terminal.getvalue() and not forgotten_buckets(site.settings())


def test_what_counts_as_gone(site: Operator, store: Store) -> None:
    tid = site.commit({0: b'root'}, {1: b'blob'})
    site.ctl('set', 'blob-store', 'cluster')
    forget = 'blobs', 'forget', url_of(store.client.bucket)
    store.requests.clear()
    elsewhere = 'http://%s' % closed_port()
    assert 'does not use that' in site.ctl(*forget, '--endpoint', elsewhere, status=1)
    store.inject(denied, 'GET', '/owner')
    assert 'is readable' in site.ctl(*forget, '--force', status=1)
    store.inject(denied)
    assert 'add --force' in site.ctl(*forget, status=1)
    assert 'would be forgotten' in site.ctl(*forget, '--force', '-n')
    store.heal()
    store.inject(away)
    assert 'is unavailable' in site.ctl(*forget, '-n')
    store.heal()
    store.client.delete([listed.key for listed in store.client.list(BLOBS)])
    assert 'has no blob of this cluster' in site.ctl(*forget)
    with pytest.raises(BucketForgotten):
        site.cluster.client().blob_url(p64(1), p64(tid))
    assert {method for method, _ in store.requests} == {'GET'}


@pytest.mark.release
@pytest.mark.parametrize('status, code, path', [
    (400, 'ExpiredToken', ''), pytest.param(500, 'InternalError', '', marks=pytest.mark.release),
    (400, 'KMS.NotFoundException', '/blobs/')])
def test_a_store_that_answers_is_gone_only_by_force(site: Operator, store: Store, status: int,
                                                    code: str, path: str) -> None:
    site.commit({0: b'root'}, {1: b'blob'})
    site.ctl('set', 'blob-store', 'cluster')
    forget = 'blobs', 'forget', url_of(store.client.bucket)
    store.inject(error(status, code), 'GET', path)
    assert 'add --force' in site.ctl(*forget, status=1)
    assert 'is forgotten' in site.ctl(*forget, '--force')


@pytest.mark.release
@pytest.mark.parametrize('mode', ['--include-blobs', '--reference-blobs'])
def test_backups_keep_what_they_have_and_complete_themselves(site: Operator, store: Store,
                                                             mode: str) -> None:
    site.commit({0: b'root 1 2 3'}, {1: b'saved'})
    site.back_up()
    site.commit({}, {2: b'early', 3: b'late'})
    then, late = site.contents(), store.key(b'late')
    undo = lose(site, store)
    site.back_up(mode, '--full')
    site.expire(time.time() + 60)
    assert 'lost: 2 blob revisions' in succeeds('--check', site.folder) and not store.requests

    assert 'deletion is suspended' in site.ctl(*undo)
    assert forgetting(fails(site.folder, *address(site.cluster)))
    store.heal()
    store.client.delete([late])
    assert 'added the files of 1 of' in site.back_up()
    store.client.put(late, b'late')
    assert 'added the files of 1 of 1' in site.back_up()
    assert not list(site.folder.glob('forgotten-*'))
    path_of(site, b'late').unlink()
    assert 'replaced missing' in site.back_up()
    path_of(site, b'late').write_bytes(b'LATE')
    assert 'is damaged' in fails('--check', site.folder)
    assert 'replaced missing' in site.back_up()
    is_pinned = any(name.startswith('backup') for name in pins.names(store.client))
    assert is_pinned == (mode == '--reference-blobs')
    site.expire(time.time() + 60)
    store.inject(GONE)
    assert site.restored() == then


@pytest.mark.release
@pytest.mark.parametrize('mode', ['--include-blobs', '--reference-blobs'])
def test_follow_continues_once_it_is_forgotten(site: Operator, store: Store, mode: str) -> None:
    site.commit({0: b'root'})
    site.back_up()
    last = site.commit({}, {1: b'lost'})
    site.ctl('set', 'blob-store', 'cluster')
    store.inject(away)
    follower = site.cluster.process('backup', 'neo.scripts.neobackup', site.folder,
                                    *address(site.cluster), '--follow', mode)
    site.cluster.wait_log(follower, 'trying again')
    site.ctl(*forgetting(follower.log()))
    await_backup(site, last)
    follower.signal(signal.SIGTERM)
    assert follower.wait() == 0, follower.log()


@pytest.mark.release
def test_migrations_and_seeding_do_without_it(site: Operator, store: Store) -> None:
    site.commit({0: b'root'}, {1: b'lost'})
    lose(site, store)
    site.storage.sync()
    site.commit({}, {2: b'kept'})

    def migrate(path: str, *options: str) -> tuple[int, str]:
        process = site.cluster.process(
            'migrate%d' % len(site.cluster.others), 'neo.scripts.neomigrate', '-s',
            site.cluster.masters, '-c', site.cluster.name, '-d', path, '-b', path + '.b', *options)
        return process.wait(), process.log()
    status, said = migrate(str(site.directory / 'refused.fs'))
    assert status == 1 and '--lost-blobs' in said
    for name, options in ('all.fs', []), ('state.fs', ['--no-history']):
        path = str(site.directory / name)
        status, said = migrate(path, '--lost-blobs', *options)
        assert status == 0 and '0x1' in said, said
        assert files(FileStorage(path, blob_dir=path + '.b', read_only=True)) == {2: b'kept'}
    site.back_up()
    with Cluster(name='other', admin=True) as other:
        other.wait_running()
        succeeds('--restore', site.folder, *address(other), '--standby')
        with pytest.raises(BucketForgotten):
            files(other.client(read_only=True))
    assert not store.requests


def stop_referencing(site: Operator, store: Store) -> int:
    store.inject(denied, 'DELETE', '/pins/')
    last = site.commit({0: b'root 1'}, {1: b'blob'})
    site.back_up('--reference-blobs')
    site.back_up('--include-blobs', '--full')
    with Directory(str(site.folder)).writing() as directory:
        directory.remove(directory.branches[0].names)
    return last


@pytest.mark.release
def test_a_pin_needs_no_right_to_delete(site: Operator, store: Store) -> None:
    last = stop_referencing(site, store)
    for id in 1, 2:
        round = pins.Round(id, last, site.cluster.describe().cluster_id)
        store.client.put(round.key, b'')
        unpin = advised(site.back_up(), 'To remove it, run `neoctl blobs unpin %s`')
        store.client.delete([round.key])
        pin = pins.read(store.client, unpin[-1])
        assert pin and (pin.round, pin.filter) == (id, b'')
    store.heal()
    site.ctl(*unpin)
    store.inject(denied, 'DELETE')
    assert 'its pin was removed' in site.back_up()
    assert unpin[-1] not in pins.names(store.client)


@pytest.mark.long
@pytest.mark.parametrize('options', [(), ('--no-history',)])
def test_a_migration_can_do_without_a_corrupt_object(site: Operator, store: Store,
                                                     options: tuple[str, ...]) -> None:
    site.commit({0: b'root 1 2'}, {1: b'corrupt', 2: b'kept'})
    key, = [listed.key for listed in store.client.list(BLOBS) if listed.size == 7]
    store.client.put(key, b'CORRUPT')
    path = str(site.directory / 'Data.fs')
    status, said = run('-s', site.cluster.masters, '-c', site.cluster.name, '-d', path,
                       '-b', path + '.b', '--lost-blobs', *options, main=neomigrate.main)
    assert status == 0 and '0x1' in said, said
    assert files(FileStorage(path, blob_dir=path + '.b', read_only=True)) == {2: b'kept'}
