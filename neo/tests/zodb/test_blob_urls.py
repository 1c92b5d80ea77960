"""Signed URLs, as real stores answer them."""
import os
import time
from collections.abc import Iterator
from contextlib import closing
from pathlib import Path
from typing import Any
from urllib.parse import parse_qs, urlsplit

import pytest
from ZODB.POSException import POSKeyError
from ZODB.serialize import referencesf
from ZODB.utils import p64, u64, z64

from ...bucket.prefix import BucketClient
from ...client.blobs.attachments import response_headers
from ...client.exception import BucketRefused
from ..bucket_faults import FaultyStore
from ..buckets import STORES, new_prefix, running, server, use_bucket
from ..daemons import Cluster, wait_for
from ..fetching import fetch
from ..servers.s3_server import ADMINISTRATOR, User
from .blob_calls import commit, files, restore_blob

DATA = b'<html>' + os.urandom(1000)
BINARY = 'application/octet-stream'
NAMES = 'Été "1"; a+b&c=%41\\.pdf', '日本語/😀', 'a\r\nX-Injected: 1\0'


@pytest.fixture(scope='module')
def cluster() -> Iterator[Cluster]:
    server()
    with Cluster(admin=True) as cluster:
        yield cluster


@pytest.mark.parametrize('kind', STORES)
@pytest.mark.release
def test_a_store_sends_an_attachment(cluster: Cluster, kind: Any) -> None:
    use_bucket(cluster, new_prefix(running(kind)))
    storage = cluster.client()
    place = commit(storage, file=DATA)['file']

    def headers(**options: str) -> Any:
        response = fetch(storage.blob_url(*place, **options))
        assert (response.status, response.body) == (200, DATA)
        assert response.headers.get_content_disposition() == 'attachment'
        assert response.headers.get_all('Cache-Control') == ['private, no-store']
        assert 'X-Injected' not in response.headers
        return response.headers
    assert headers()['Content-Type'] == BINARY
    for name in NAMES:
        assert headers(filename=name).get_filename() == name
    assert headers(filename='\udce9.txt').get_filename() == '?.txt'
    assert headers(filename='😀' * 9999 + '.txt').get_filename() == '😀' * 251 + '.txt'
    for valid in 'image/svg+xml', 'text/html; charset="utf-8"':
        assert headers(content_type=valid)['Content-Type'] == valid
    for invalid in 'a/b;\r\nX-Injected: 1', 'a/b\n', 'text/é', 'html', 'a/' + 'b' * 9999:
        assert headers(content_type=invalid)['Content-Type'] == BINARY

    url = storage.blob_url(*place)
    part = fetch(url, {'Range': 'bytes=100-131'})
    assert (part.status, part.body) == (206, DATA[100:132])
    assert fetch(url.replace('attachment', 'inline')).status == 403
    if kind.__name__ != 'Garage':       # it sends a range without the signed headers
        assert part.headers['Cache-Control'] == 'private, no-store'
    assert fetch(url.replace('private', 'public')).status == 403
    assert fetch(url.partition('?')[0]).status == 403
    assert fetch(url, method='HEAD').status == 403
    brief = storage.blob_url(*place, expires=1)
    wait_for(lambda: fetch(brief).status in (400, 403), 'the URL has expired', interval=.2)


def test_signing_does_not_contact_the_store(cluster: Cluster, tmp_path: Path) -> None:
    with FaultyStore(server().endpoint) as store:
        use_bucket(cluster, new_prefix()._replace(endpoint=store.endpoint))
        place = commit(cluster.client(), file=DATA)['file']
        url = cluster.client(read_only=True, blob_dir=tmp_path).blob_url(*place)
        assert store.count('GET', '/blobs/') == store.count('HEAD', '/blobs/') == 0
        assert not files(tmp_path)
        assert fetch(url).body == DATA
        assert store.count('GET', '/blobs/') == 1


@pytest.mark.parametrize('region, name, endpoint, expected', [
    ('eu-central-2', 'media', '', 'https://media.s3.eu-central-2.amazonaws.com'),
    ('eu-west-1', 'media', '', 'https://media.s3.eu-west-1.amazonaws.com'),
    ('eu-south-1', 'my.media', '', 'https://s3.eu-south-1.amazonaws.com/my.media'),
    ('eu-central-2', 'media', 'https://store.example', 'https://store.example/media')])
def test_a_url_names_the_host_of_its_region(region: str, name: str, endpoint: str, expected: str,
                                            monkeypatch: Any) -> None:
    """These URLs are only signed, never fetched."""
    bucket = new_prefix()._replace(name=name, prefix='main', endpoint=endpoint)
    monkeypatch.setenv('AWS_DEFAULT_REGION', region)
    monkeypatch.setenv('AWS_IGNORE_CONFIGURED_ENDPOINT_URLS', 'true')
    with closing(BucketClient(bucket)) as client:
        address, _, query = client.signed_url('file', 60, {}).partition('?')
    assert address == expected + '/main/file'
    assert parse_qs(query)['X-Amz-Credential'][0].endswith('/%s/s3/aws4_request' % region)


def test_revisions_without_a_url(cluster: Cluster) -> None:
    use_bucket(cluster, above=100)
    storage = cluster.client()
    places = commit(storage, small=b'small', removed=DATA, kept=DATA)
    assert storage.blob_url(*places['small']) is None
    oid, serial = places['removed']
    for place in (z64, serial), (oid, z64), (p64(10**9), serial):
        with pytest.raises(POSKeyError):
            storage.blob_url(*place)
    assert storage.blob_url(oid, serial)
    other = cluster.client()
    commit(other, removed=b'')
    other.pack(time.time(), referencesf)
    cluster.inform_clients()
    with pytest.raises(POSKeyError):
        storage.blob_url(oid, serial)
    assert fetch(storage.blob_url(*places['kept'])).body == DATA


def test_each_revision_has_its_own_content_and_prefix(cluster: Cluster) -> None:
    use_bucket(cluster)
    storage = cluster.client()
    oid, old = commit(storage, file=b'old')['file']
    use_bucket(cluster)
    new = p64(u64(old) + 1)
    restore_blob(storage, oid, new, storage.loadSerial(oid, old), b'new')
    assert fetch(storage.blob_url(oid, old)).body == b'old'
    assert fetch(storage.blob_url(oid, new)).body == b'new'


def test_a_slash_in_a_name_is_escaped() -> None:
    """RFC 8187 requires this, although Python's parser does not."""
    disposition = response_headers('a/b', None)['ResponseContentDisposition']
    assert disposition == "attachment; filename*=UTF-8''a%2Fb"


def test_expiry_is_limited(cluster: Cluster) -> None:
    use_bucket(cluster)
    storage = cluster.client()
    place = commit(storage, file=DATA)['file']

    def seconds(**options: float) -> int:
        url = storage.blob_url(*place, **options)
        assert fetch(url).body == DATA
        return int(parse_qs(urlsplit(url).query)['X-Amz-Expires'][0])
    assert (seconds(), seconds(expires=90.5)) == (300, 90)
    for grace, limit in ('2d', 172800), ('30d', 604800):
        assert cluster.ctl('set', 'blob-grace', grace)[1] == 0
        cluster.inform_clients()
        assert seconds(expires=float('inf')) == limit
    for invalid in 0, .5, -1, None, 'soon', float('nan'):
        with pytest.raises(ValueError, match='expires must be'):
            storage.blob_url(*place, expires=invalid)


def test_a_rotated_key_needs_no_restart(tmp_path: Path, monkeypatch: Any) -> None:
    bucket, keys = new_prefix(), tmp_path / 'aws.conf'
    with closing(BucketClient(bucket)) as client:
        client.put('file', DATA)
    for name in ADMINISTRATOR.environment:
        monkeypatch.delenv(name)
    monkeypatch.setenv('AWS_CONFIG_FILE', str(keys))
    with closing(BucketClient(bucket)) as client:
        with pytest.raises(BucketRefused, match='Give this process AWS credentials'):
            client.signed_url('file', 60, {})
        keys.write_text(User.random().profile())
        assert fetch(client.signed_url('file', 60, {})).status == 403
        keys.write_text(ADMINISTRATOR.profile())
        wait_for(lambda: fetch(client.signed_url('file', 60, {})).body == DATA,
                 'the new key is used', interval=.2)
