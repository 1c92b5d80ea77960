"""The setting blob-store: its values, what leaves it alone, and which releases it keeps out."""
from typing import Any

import pytest

from neo.cluster.table.blob_settings import exact_size, live_buckets, parse_size
from neo.protocol.limits import MAX_BUCKETS
from neo.protocol.packets import (AdoptPolicies, ForgetBucket, SetBlobStore, SetPackMetadata,
                                  SetPolicy, WriteTable)
from neo.protocol.types import NO_BUCKETS, NO_POLICIES, Bucket
from neo.scripts import neoctl

from .conversation import Desk, running

BUCKET = Bucket(bytes(8), 'media', 'sites/main', '')
OTHER = Bucket(b'12345678', 'media', 'sites/main2', '')
IN_USE = NO_POLICIES._replace(blobs=NO_BUCKETS._replace(current=BUCKET.id, buckets=(BUCKET,)))


def to(bucket: Bucket | None, above: int | None = None, dry_run: bool = False) -> SetBlobStore:
    return SetBlobStore(bucket, above, dry_run)


@pytest.mark.parametrize('text, size', [('0', 0), ('256KB', 1 << 18), ('2 gib', 1 << 31),
                                        ('1025b', 1025)])
def test_sizes(text: str, size: int) -> None:
    assert parse_size(text) == parse_size(exact_size(size)) == size


@pytest.mark.parametrize('typed, said', [
    ('s3://anna:hunter2@media/main', 'must not contain credentials'),
    ('https://anna:hunter2@example.com/main', 'must not contain credentials'),
    ('s3://media/main --endpoint https://anna:hunter2@example.com', 'must not contain credentials'),
    ('s3://media/main --endpoint https://example.com/?key=hunter2', 'use a URL such as'),
    ('s3://media/main --endpoint example.com:8333', 'use a URL such as'),
    ('s3://media/main --endpoint http://example.com:99999', 'use a URL such as'),
    ('s3://example.com:9000/media', '--endpoint'), ('media/main', 'use s3://BUCKET/PREFIX'),
    ('s3://media', 'needs a prefix'), ('s3://media/', 'needs a prefix'),
    ('s3://media/a//b', 'single slashes'), ('s3://media/a/../b', 'single slashes'),
    ('s3://media/main --above 1.5MB', 'such as 256KB')])
def test_bad_values(typed: str, said: str, capsys: pytest.CaptureFixture[str]) -> None:
    with pytest.raises(SystemExit):
        neoctl.parser().parse_args(['set', 'blob-store', *typed.split()])
    error = capsys.readouterr().err
    assert said in error and 'hunter2' not in error


@pytest.mark.parametrize('changes, said', [
    ({'endpoint': 'https://anna:hunter2@example.com'}, 'credentials'),
    ({'prefix': ''}, 'needs a prefix'), ({'name': 'media/x'}, 'not valid'),
    ({'prefix': 'sites'}, 'overlaps'), ({'prefix': 'sites/main'}, 'overlaps'),
    ({'prefix': 'sites/main/blobs'}, 'overlaps')])
def test_the_primary_validates_too(changes: dict[str, Any], said: str) -> None:
    desk = Desk(policies=IN_USE)
    assert said in desk.refusal(to(OTHER._replace(**changes)))
    assert desk.table.policies == IN_USE


def test_every_prefix_stays_listed() -> None:
    desk = Desk()
    desk.order(to(BUCKET, 5, dry_run=True))
    assert desk.table.policies == NO_POLICIES
    copied = BUCKET._replace(name='elsewhere')
    for request in (to(BUCKET, 5), to(OTHER), to(copied), SetPolicy('check-every', 60),
                    SetPackMetadata(True), to(None)):
        desk.order(request)
    assert desk.table.policies.blobs[:3] == (None, 5, (copied, OTHER))
    for number in range(2, MAX_BUCKETS):
        desk.order(to(Bucket(b'%08d' % number, 'media', str(number), '')))
    assert '%d prefixes' % MAX_BUCKETS in desk.refusal(to(OTHER._replace(id=b'one more')))


@pytest.mark.parametrize('own, restored', [(IN_USE, NO_POLICIES), (NO_POLICIES, IN_USE)])
def test_a_restore_leaves_it_alone(own: Any, restored: Any) -> None:
    talk, (storage,) = running(policies=own)
    talk.client().say(AdoptPolicies(restored._replace(check_every=60)))
    assert storage.take(WriteTable)[0].table.policies == own._replace(check_every=60)


def test_only_the_location_that_was_examined_is_forgotten() -> None:
    desk, forget = Desk(policies=IN_USE), ForgetBucket(BUCKET, False, False)
    assert 'is in use' in desk.refusal(forget)
    copied = BUCKET._replace(name='elsewhere')
    for request in to(copied), to(OTHER), ForgetBucket(copied, False, True):
        desk.order(request)
    assert 'no longer has' in desk.refusal(forget)
    assert live_buckets(desk.table.policies.blobs) == (copied, OTHER)
    desk.order(ForgetBucket(copied, False, False))
    assert live_buckets(desk.table.policies.blobs) == (OTHER,)
    desk.order(to(BUCKET))              # a copy has turned up
    assert live_buckets(desk.table.policies.blobs) == (BUCKET, OTHER)
