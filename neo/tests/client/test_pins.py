"""The owner and the pins of a prefix, on a real S3 server."""
from contextlib import closing
from hashlib import sha256

import pytest

from ...bucket.names import Reference
from ...bucket.prefix import BucketClient
from ...client.exception import BucketRefused
from ...cluster.table.blob_settings import pin_of
from ...jobs.bucket_deletion import ownership, pins
from ...jobs.bucket_deletion.ownership import Owner
from ..buckets import new_prefix

A, B = b'a' * 16, b'b' * 16


@pytest.fixture
def client():
    with closing(BucketClient(new_prefix())) as client:
        yield client


def test_a_prefix_keeps_its_owner_until_it_is_taken_over(client):
    first, second = Owner(b'1' * 8, 'one', A), Owner(b'2' * 8, 'two', B, 3)
    assert ownership.read(client) is None
    assert ownership.claim(client, first) == ownership.claim(client, second) == first
    assert pins.names(client) == [pin_of(A)]
    client.put('blobs/any', b'')
    client.delete([ownership.OWNER])
    assert ownership.claim(client, first) == first
    pins.remove(client, pin_of(A))
    assert ownership.take_over(client, second) == second._replace(bucket=first.bucket)
    assert [it[:3] for it in pins.listed(client)] == [(pin_of(A), 'cluster one', 0),
                                                      (pin_of(B), 'cluster two', 0)]


def test_foreign_objects_are_not_claimed(client):
    for key, message in ('photo.jpg', 'is not empty'), ('owner', 'is corrupt'):
        client.put(key, b'[]')
        with pytest.raises(BucketRefused, match=message):
            ownership.take_over(client, Owner(b'1' * 8, 'one', A))


def test_a_holder_confirms_a_round_once_it_has_caught_up(client):
    references = [Reference(client.bucket.id, sha256(b'%d' % it).digest(), 1) for it in range(2000)]
    assert pins.create(client, 'backup-1', 'a backup') and not pins.due(client, 'backup-1', 99)
    client.put(pins.Round(7, 50, A).key, b'')
    assert (pins.due(client, 'backup-1', 49), pins.due(client, 'backup-1', 50)) == (None, 7)
    pins.confirm(client, 'backup-1', 'a backup', 7, references[:1000])
    assert not pins.create(client, 'backup-1', 'a backup') and not pins.due(client, 'backup-1', 99)
    pin, = pins.listed(client)
    assert all(pin.needs(it.key) for it in references[:1000]) and len(pin.filter) == 4096
    assert sum(pin.needs(it.key) for it in references[1000:]) < 3
    client.put('pins/backup-1', b'\x01')
    assert [it.round for it in pins.listed(client)] == [0]
