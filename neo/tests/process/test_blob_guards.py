"""What `neoctl set blob-store`, `blobs unpin` and `retire` must leave alone in a bucket."""
# ruff: noqa: F811
from collections.abc import Iterator
from contextlib import closing, redirect_stderr
from urllib.parse import quote

import pytest

from ...bucket.names import BLOBS
from ...bucket.prefix import BucketClient
from ...jobs.bucket_deletion import ownership, pins
from ...protocol.limits import MAX_BUCKETS
from ...protocol.packets import SetBlobStore
from ...scripts.neoctl import main
from .. import bucket_faults as faults
from ..buckets import new_prefix
from .test_blob_commands import Operator, site, store  # noqa: F401
from .test_slips import Watchful

pytestmark = pytest.mark.long


@pytest.fixture
def prefix() -> Iterator[BucketClient]:
    with closing(BucketClient(new_prefix())) as client:
        yield client


def give_away(prefix: BucketClient) -> None:
    owner = ownership.read(prefix)
    assert owner
    ownership.write(prefix, owner._replace(cluster='rival', cluster_id=bytes(16)))


def test_a_prefix_that_was_taken_over(site: Operator, prefix: BucketClient) -> None:
    site.use(prefix.bucket)
    give_away(prefix)
    pins.create(prefix, 'backup-1', 'a backup of the rival')
    assert 'no prefix that this cluster owns' in site.ctl('blobs', 'unpin', 'backup-1', status=1)
    assert pins.read(prefix, 'backup-1')
    site.use(prefix.bucket, '--above', '1')
    site.ctl('set', 'blob-store', 'cluster')
    assert 'belongs to another cluster, named rival' in site.refusal(prefix.bucket)


@pytest.mark.release
def test_a_prefix_that_is_claimed_at_the_same_time(site: Operator, prefix: BucketClient,
                                                   store: faults.FaultyStore) -> None:
    def overwrite(exchange: faults.Exchange) -> None:
        exchange.forward()
        give_away(prefix)
    store.inject(overwrite, 'PUT', '/' + ownership.OWNER)
    said = site.use(prefix.bucket._replace(endpoint=store.endpoint), status=1)
    assert 'rival has just claimed' in said and not site.settings().buckets


@pytest.mark.release
def test_a_copy_that_cannot_be_checked(site: Operator, prefix: BucketClient,
                                       store: faults.FaultyStore) -> None:
    site.use(prefix.bucket, '--above', '0')
    site.commit({}, {1: b'blob'})
    copy = new_prefix()._replace(endpoint=store.endpoint)
    with closing(BucketClient(copy)) as client:
        client.put(ownership.OWNER, prefix.get(ownership.OWNER))
    store.inject(faults.denied, 'GET', quote('%s/%s' % (copy.prefix, BLOBS), safe=''), times=1)
    assert 'ListObjects' in site.refusal(copy)


def test_nothing_is_claimed_if_the_primary_refuses(site: Operator) -> None:
    for _ in range(MAX_BUCKETS):
        site.cluster.ask(SetBlobStore(new_prefix(), None, False))
    assert 'which is the limit' in site.refusal(new_prefix())


@pytest.mark.release
def test_retire_counts_down_for_a_pin_alone(site: Operator, prefix: BucketClient) -> None:
    site.use(prefix.bucket)
    pins.create(prefix, 'backup-1', 'a lost backup')
    with redirect_stderr(Watchful()):
        assert main(['-a', str(site.cluster.admin_port), 'retire', 'backup-1', '--force']) == 130
    assert pins.read(prefix, 'backup-1')
