"""docs/advanced-backups.md: --expire, credentials that cannot delete, and other clusters."""
import json
import os
import re
import signal
import subprocess
import sys
import tempfile
import textwrap
import time
from collections.abc import Iterator
from concurrent.futures import ThreadPoolExecutor
from contextlib import contextmanager
from datetime import UTC, datetime
from functools import partial
from pathlib import Path
from random import Random
from typing import Any

import pytest

from neo.backup.medium import leases
from neo.backup.medium.bucket import BucketMedium
from neo.backup.retention.clock import DAY
from neo.backup.retention.merging import MANY
from neo.backup.store.directory import Directory
from neo.bucket.prefix import BucketClient
from neo.cluster.ids import tid_at
from neo.cluster.table.blob_settings import url_of
from neo.local.process import Process
from neo.protocol.types import Bucket
from neo.scripts import neobackup

from ..bucket_faults import FaultyStore, away, denied
from ..buckets import new_prefix, running
from ..daemons import DEADLINE, Cluster, wait_for
from ..forkserver import Fork
from ..life.clocks import Clock
from ..servers.minio import MinIO
from ..servers.s3_server import User
from .handmade import add, corrupt, on_disk, summary
from .sites import Site, address, fails, run, succeeds

PAGE = Path(__file__).parents[3] / 'docs/advanced-backups.md'
EXPIRE = '--expire', '--keep', '90d', '-y'


def place_of(bucket: Bucket) -> tuple[str, ...]:
    return url_of(bucket), '--endpoint', bucket.endpoint


def commit_later(site: Site) -> None:
    list(site.storage.import_transactions([[
        (tid_at(time.time() + 100 * DAY), ' ', b'', b'', b'', [(0, b'later 1', None)])]]))


def two_full_backups(site: Site, *place: Any) -> None:
    """The first one, which alone has a certain blob, has expired for a command run `later`."""
    site.commit({0: b'root 1'}, {1: b'old'})
    succeeds(*place, *address(site.cluster))
    site.commit({}, {1: b'new'})
    site.pack()
    succeeds(*place, *address(site.cluster), '--full')
    commit_later(site)
    succeeds(*place, *address(site.cluster))


def later(*arguments: Any, status: int = 0) -> str:
    """Run neobackup in another process, in 100 days."""
    spawn = partial(Fork, environment=dict(os.environ))
    words = 100 * DAY, neobackup.__name__, *arguments
    with tempfile.TemporaryDirectory() as directory:
        process = Process('later', Clock.__module__, words, directory, spawn).start()
        try:
            assert process.wait(3 * DEADLINE) == status, process.log()
        finally:
            process.kill()
        return process.log()


def test_a_directory_expires_without_the_cluster(single: Site) -> None:
    command = *EXPIRE, single.folder
    fails(*command)
    assert not single.folder.exists()
    two_full_backups(single, single.folder)
    files = single.files()
    assert 'specify --keep' in fails('--expire', single.folder)
    assert 'keeps the points from' in succeeds(*command)
    with Directory(str(single.folder)).reading():
        assert 'removals wait' in succeeds(*command)
    assert 'full backup 1 expires on' in succeeds(*command, '-n')
    assert 'the clock may be wrong' in later(*command) and single.files() == files
    assert 'removed 1 old blob' in later(*command, '--trust-clock')
    assert single.files() == files[2:] and single.restored() == single.contents()


def test_a_wrong_clock_rewrites_no_file(single: Site) -> None:
    single.commit({0: b'old'})
    single.back_up()
    single.commit({0: b'new'})
    single.pack()
    single.back_up()
    commit_later(single)
    single.back_up()
    command, files = (*EXPIRE, single.folder), single.files()
    assert 'the clock may be wrong' in later(*command) and single.files() == files
    assert 'rewrote' in later(*command, '--trust-clock')


def test_damage_that_stops_a_merge_does_not_stop_the_expiry(tmp_path: Path) -> None:
    with Directory(str(tmp_path)).writing() as folder:
        old = [add(folder, summary(tid, tid + 1)) for tid in range(MANY)]
        new = {add(folder, summary(0, MANY, 2, 2)),
               add(folder, summary(MANY, tid_at(time.time()), 2, 2), ())}
    corrupt(folder, old[5])
    assert 'is damaged' in succeeds(*EXPIRE, tmp_path)
    assert on_disk(folder) == new


def test_the_expiry_removes_no_blob_after_a_check_has_found_damage(tmp_path: Path) -> None:
    with Directory(str(tmp_path)).writing() as folder:
        add(folder, summary(0, 1))
        corrupt(folder, add(folder, summary(1, 2)))
    fails('--check', tmp_path)
    assert 'no blob was removed' in fails(*EXPIRE, tmp_path)


def test_notes_that_cannot_be_deleted_cost_one_request() -> None:
    bucket = new_prefix()
    with FaultyStore(bucket.endpoint) as proxy:
        contents = Directory(BucketMedium(bucket._replace(endpoint=proxy.endpoint))).contents
        for tid in range(3):
            contents.add_note(tid, b'')
        proxy.inject(denied, 'DELETE')
        contents.remove_notes(3)
        assert proxy.count('DELETE') == 1


@pytest.mark.long
def test_a_full_backup_of_another_timeline_expires_only_with_the_cluster(single: Site) -> None:
    single.commit({0: b'root'})
    single.back_up()
    single.truncate(0)
    succeeds('--restore', single.folder, *address(single.cluster))
    two_full_backups(single, single.folder)
    command = *EXPIRE, single.folder, '--trust-clock'
    assert 'Name the cluster' in later(*command, status=1)
    assert 'removed 3 old files' in later(*command, *address(single.cluster))


@pytest.mark.release
def test_another_cluster_writes_nothing(single: Site) -> None:
    bucket, keys = new_prefix(), list[tuple[Any, ...]]()
    for digit in '01':
        (single.directory / digit).write_text(digit * 64)
        keys.append(('--encryption-key', single.directory / digit))
    single.commit({0: b'root 1'}, {1: b'blob'})
    succeeds(*place_of(bucket), *address(single.cluster), *keys[0])
    client = BucketClient(bucket)
    client.put('.unfinished-piece', b'')
    with Cluster(admin=True) as new, FaultyStore(bucket.endpoint) as proxy:
        new.wait_running()
        command = *place_of(bucket._replace(endpoint=proxy.endpoint)), *address(new)
        for job in ('--keep', '1h'), ('--follow',), ('--check',), EXPIRE:
            assert 'another cluster, also named test' in fails(*command, *keys[0], *job)
        for key in keys[1], ():
            fails(*command, *key)
        succeeds('--restore', *place_of(bucket), *address(new), *keys[0])
        assert 'use a new prefix' in fails(*command, *keys[0])
        assert '1 transaction added' in succeeds(*place_of(new_prefix()), *address(new))
        names = [listed.key for listed in client.list()]
        for name in names:
            client.put(name, b'damaged')
        assert 'holds the backup of another cluster' in fails(*command)
        client.delete([name for name in names if name.endswith('.cluster')])
        assert 'may be that of another cluster' in fails(*command, *keys[0])
        assert {method for method, _ in proxy.requests} <= {'GET', 'HEAD'}


@pytest.mark.release
def test_backups_need_no_deletion_and_restores_no_writing(single: Site) -> None:
    bucket = new_prefix()
    with FaultyStore(bucket.endpoint) as proxy:
        place = place_of(bucket._replace(endpoint=proxy.endpoint))
        proxy.inject(denied, 'DELETE')
        proxy.inject(denied, 'POST', '?delete')
        two_full_backups(single, *place)
        assert 'cannot delete' in succeeds(*place, *address(single.cluster), '--keep', '1h')
        assert 'cannot delete' in fails(*EXPIRE, *place)
        proxy.inject(denied, 'PUT')
        single.truncate(0)
        assert 'would not wait' in succeeds('--restore', *place, *address(single.cluster))


@pytest.mark.release
def test_the_policies_of_the_manual_with_object_lock(single: Site) -> None:
    store = running(MinIO)
    bucket = Bucket(bytes(8), store.new_locked_bucket(), 'test', store.endpoint)
    page = PAGE.read_text().replace(':::backups', ':::' + bucket.name).replace('site/', 'test/')
    *policies, rules = map(json.loads, re.findall('```json\n(.*?)```', page, re.S))
    script, = re.findall('```python\n(.*?)```', page, re.S)
    store.client().put_bucket_lifecycle_configuration(Bucket=bucket.name,
                                                      LifecycleConfiguration=rules)
    backups, expiry = map(store.new_user_with, policies)
    place = place_of(bucket)

    @contextmanager
    def acting_as(user: User) -> Iterator[None]:
        with pytest.MonkeyPatch.context() as patch:
            for name, value in {**user.environment, 'AWS_ENDPOINT_URL': store.endpoint}.items():
                patch.setenv(name, value)
            yield

    with acting_as(backups):
        two_full_backups(single, *place)
        assert 'cannot delete' in fails(*EXPIRE, *place)
    with acting_as(expiry):
        assert 'removed 1 old blob' in later(*EXPIRE, *place, '--trust-clock')
    with acting_as(backups):
        single.commit({2: Random(0).randbytes(9 << 20), 3: Random(1).randbytes(9 << 20)},
                      {1: b'old'})      # a multipart upload
        assert 'waiting' not in succeeds(*place, *address(single.cluster))
        succeeds('--check', *place, *address(single.cluster))
    with acting_as(expiry):
        before, client = datetime.now(UTC).isoformat(), BucketClient(bucket)
        client.delete([listed.key for listed in client.list()])
        assert 'there is no backup' in fails('--list', *place)
        subprocess.run([sys.executable, '-c', textwrap.dedent(script), bucket.name, 'test', before,
                        single.folder], check=True)
    succeeds('--check', single.folder)
    assert single.restored() == single.contents()


@pytest.mark.release
def test_follow_outlasts_an_expiry_and_the_loss_of_its_lease(
        single: Site, monkeypatch: pytest.MonkeyPatch) -> None:
    bucket = new_prefix()
    two_full_backups(single, *place_of(bucket))
    monkeypatch.setattr(leases, 'TERM', 8)
    observer = Directory(BucketMedium(bucket))

    def save(blob: bytes) -> None:
        def is_saved() -> bool:
            observer.refresh()
            return observer.branches[-1].last == tid
        tid = single.commit({}, {1: blob})
        wait_for(is_saved, 'the backup', interval=.3)

    def operate() -> None:
        try:
            save(b'first')
            assert 'removed 1 old blob' in later(*EXPIRE, *place_of(bucket), '--trust-clock')
            save(b'old')
            proxy.inject(away)
            single.commit({}, {1: b'by another backup'})
            later(*place_of(bucket), *address(single.cluster))
            proxy.heal()
            save(b'last')
        finally:
            if is_following:
                os.kill(os.getpid(), signal.SIGINT)

    with FaultyStore(bucket.endpoint) as proxy, ThreadPoolExecutor() as pool:
        is_following = True
        operator = pool.submit(operate)
        status, said = run(*place_of(bucket._replace(endpoint=proxy.endpoint)),
                           *address(single.cluster), '--follow', '--interval', 1)
        is_following = False
        assert status == 0, said
        operator.result()
    assert 'has lapsed' in said and 'full backup' not in said and 'damaged' not in said
    succeeds('--check', *place_of(bucket), *address(single.cluster))
