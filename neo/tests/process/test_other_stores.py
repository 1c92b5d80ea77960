"""The life of blobs and backups in MinIO and Garage, and in a store with unsorted listings."""
import os
import time
from collections.abc import Iterator
from contextlib import closing
from hashlib import sha256
from pathlib import Path
from typing import Any

import pytest

from ...bucket.content import PART
from ...bucket.names import BLOBS, Reference
from ...bucket.prefix import BucketClient
from ...cluster.ids import tid_at
from ...cluster.table.blob_settings import url_of
from ...local.process import Process
from ...protocol.types import Bucket
from .. import bucket_faults as faults
from ..backup.sites import address, fails, succeeds
from ..buckets import new_prefix, running
from ..daemons import Cluster, wait_for
from ..life.clocks import Clock
from ..servers.garage import Garage
from ..servers.minio import MinIO
from .test_blob_commands import Operator

pytestmark = pytest.mark.release


@pytest.fixture(params=['MinIO', 'Garage', 'unsorted'])
def prefix(request: pytest.FixtureRequest) -> Iterator[Bucket]:
    store = running(Garage if request.param == 'Garage' else MinIO)
    if request.param != 'unsorted':
        yield new_prefix(store)
        return
    with faults.FaultyStore(store.endpoint) as proxy:
        proxy.inject(faults.unsorted, 'GET', 'list-type')
        yield new_prefix(store)._replace(endpoint=proxy.endpoint)


@pytest.fixture
def client(prefix: Bucket) -> Iterator[BucketClient]:
    with closing(BucketClient(prefix)) as client:
        for directory_marker in '', BLOBS, 'pins/', 'lists/', 'rounds/', 'leases/':
            client.put(directory_marker, b'')
        yield client


@pytest.fixture
def site(tmp_path: Path, capsys: Any) -> Iterator[Operator]:
    with Cluster(admin=True) as cluster:
        yield Operator(cluster.wait_running(), tmp_path, capsys)


def test_blobs(client: BucketClient, site: Operator) -> None:
    def digests() -> list[str]:
        return sorted(listed.key[len(BLOBS):][:64] for listed in client.list(BLOBS))
    prefix, large = client.bucket, os.urandom(2 * PART + 1)
    misplaced = prefix._replace(endpoint=prefix.endpoint + '/' + prefix.name)
    assert 'must not contain the bucket name' in site.use(misplaced, status=1)
    site.commit({0: b'root 1 2 3 4'}, {1: b'from the cluster'})
    said = site.use(prefix, '--above', '0')
    assert 'Warning' not in said and 'suspended' not in said
    assert 'moved 1 blob' in site.ctl('blobs', 'move')
    site.commit({}, {2: large, 3: b'replaced', 4: b'replaced too'})
    site.commit({}, {3: large, 4: b'small'})
    blobs = {1: b'from the cluster', 2: large, 3: large, 4: b'small'}
    assert len(digests()) == 5

    abandoned = Reference(prefix.id, bytes(32), 0).key
    client.begin_upload(abandoned)
    assert [upload.key for upload in client.unfinished(BLOBS)] == [abandoned]
    site.pack()
    site.ctl('set', 'blob-grace', '1s')
    needed = sorted({sha256(blob).hexdigest() for blob in blobs.values()})
    wait_for(lambda: digests() == needed and not any(client.unfinished()), 'garbage goes', 90,
             interval=.5)
    site.ctl('set', 'blob-grace', '7d')
    assert 'none is missing' in site.ctl('blobs', 'check', '--contents')
    site.storage = site.cluster.client()        # with an empty cache
    assert site.blobs() == blobs


def back_up_a_day_later(site: Operator, *arguments: str) -> None:
    clock = Clock()
    clock.offset = 86400
    list(site.storage.import_transactions([[
        (tid_at(time.time() + clock.offset), ' ', b'', b'', b'', [(3, b'tomorrow', None)])]]))
    run = Process('backup', 'neo.scripts.neobackup', [*arguments, *address(site.cluster)],
                  site.directory, clock.spawn)
    run.start()
    try:
        assert run.wait(120) == 0, run.log()
    finally:
        run.kill()


def test_backups(client: BucketClient, site: Operator, capsys: Any) -> None:
    def back_up(*options: str) -> str:
        return succeeds(*backup, *address(site.cluster), *options)

    def blobs_at(name: str) -> Bucket:
        return prefix._replace(prefix='%s-%s' % (prefix.prefix, name))

    def keys() -> set[str]:
        """Return those of contents."""
        return {listed.key for listed in client.list(BLOBS) if len(listed.key) > 64}
    prefix = client.bucket
    backup = url_of(prefix), '--endpoint', prefix.endpoint
    site.use(blobs_at('media'), '--above', '4')
    first = site.commit({0: b'root 1 2 3 4'}, {1: b'expires', 4: b'tiny'})
    back_up()
    expiring, = [key for key in keys() if key.endswith(sha256(b'expires').hexdigest())]
    at_first = site.contents()
    site.commit({3: b'later'}, {1: b'stays', 2: os.urandom(2 * PART + 1)})
    back_up()
    succeeds('--list', *backup)
    site.folder = backup[0]     # type: ignore[assignment]
    assert site.restored(*backup[1:], '--at', '%#018x' % first) == at_first

    site.pack()
    back_up('--full')
    back_up_a_day_later(site, *backup, '--keep', '1h', '-y', '--trust-clock')
    assert expiring not in keys() and len(keys()) == 3

    client.delete([min(keys())])
    fails('--check', *backup)
    back_up()
    succeeds('--check', *backup, *address(site.cluster))
    with Cluster(admin=True) as cluster:
        heir = Operator(cluster.wait_running(), site.directory, capsys)
        heir.use(blobs_at('restored'), '--above', '4')
        succeeds('--restore', *backup, *address(cluster))
        heir.storage = cluster.client()
        assert heir.contents() == site.contents()
    assert not any(client.unfinished())
