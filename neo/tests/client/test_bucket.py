"""The S3 client, against a real server behind a proxy that injects faults."""
import os
import re
import sys
from collections.abc import Iterator
from contextlib import closing
from hashlib import sha256
from pathlib import Path
from traceback import format_exception

import pytest

from ...bucket import content, s3
from ...bucket.content import PART, FileChanged, measure, ranges
from ...bucket.names import CONDEMNED, Reference
from ...bucket.prefix import BucketClient
from ...client.exception import BrokenData, BucketRefused, BucketUnavailable, MissingObject
from ...protocol.limits import MiB
from ...protocol.types import Bucket
from .. import bucket_faults as faults
from ..bucket_faults import Exchange, FaultyStore
from ..buckets import STORES, new_prefix, running
from ..servers.seaweedfs import SeaweedFS

SMALL, LARGE = os.urandom(5000), os.urandom(PART + 1000)


@pytest.fixture(scope='module', params=STORES)
def proxy(request: pytest.FixtureRequest) -> Iterator[FaultyStore]:
    with FaultyStore(running(request.param).endpoint) as store:
        yield store


@pytest.fixture
def store(proxy: FaultyStore) -> FaultyStore:
    proxy.heal()
    proxy.requests.clear()
    return proxy


class Client(BucketClient):

    path: Path

    def write(self, data: bytes, generation: int = 1) -> Reference:
        self.path.write_bytes(data)
        with open(self.path, 'rb') as file:
            found = measure(file)
            return self.store(found.digest, found.size, generation,
                              lambda reference: self.upload(reference, file, found))

    def load(self, reference: Reference, size: int) -> bytes:
        with open(self.path, 'w+b') as file:
            self.download(reference, size, file)
            return file.read()


@pytest.fixture
def client(store: FaultyStore, tmp_path: Path) -> Iterator[Client]:
    client = Client(new_prefix()._replace(endpoint=store.endpoint))
    client.path = tmp_path / 'file'
    yield client
    client.close()


@pytest.mark.parametrize('size', [0, 1, PART, PART + 1, PART * 1000 + 1, 5000 << 30,
                                  content.MAX_SIZE])
def test_parts_are_within_the_limits_of_s3(size: int) -> None:
    parts = ranges(size)
    assert 0 < len(parts) <= (1000 if size <= 5000 << 30 else 10_000)
    assert all(5 * MiB <= len(it) <= 5 << 30 for it in parts[:-1])
    assert [0, *[it.stop for it in parts]] == [*[it.start for it in parts], size]


@pytest.mark.parametrize('data', [SMALL, LARGE], ids=['small', 'large'])
def test_transfers_survive_transient_faults(client: Client, store: FaultyStore,
                                            data: bytes) -> None:
    store.inject(faults.corrupt_request, 'PUT', times=1)    # the server must notice
    store.inject(faults.slow_down, 'GET', times=1)
    store.inject(faults.error(200, 'InternalError'), 'POST', 'uploadId', times=1)
    store.inject(faults.lose_answer, 'POST', 'uploadId', times=2)
    reference = client.write(data)
    assert reference.digest == sha256(data).digest() and not list(client.unfinished())
    assert client.counters['retries'] == (2 if data is SMALL else 4)
    store.inject(faults.cut, 'GET', times=2)
    assert client.load(reference, len(data)) == data
    store.inject(faults.corrupt_answer, 'GET', times=1)
    assert client.load(reference, len(data)) == data
    store.inject(faults.cut, 'GET', times=1)
    assert b''.join(client.read(reference)) == data


def test_content_is_stored_once_unless_it_is_condemned(client: Client, store: FaultyStore) -> None:
    first = client.write(SMALL)
    assert client.write(SMALL, 2) == first and store.count('PUT') == 1
    client.put(first.key + CONDEMNED, b'')
    second = client.write(SMALL, 1)     # as on a trial site, whose upstream has condemned it
    assert second.generation == 2
    store.inject(lambda _: client.delete([second.key]), 'GET', '/blobs/', 1)    # after the listing
    assert client.write(SMALL, 3).generation == 3


@pytest.mark.parametrize('size', [0, 9, MiB])
def test_an_archived_object_is_not_reused(client: Client, store: FaultyStore, size: int) -> None:
    reference = client.write(bytes(size))
    store.requests.clear()
    assert client.write(bytes(size), 2) == reference and len(store.requests) == 2
    store.inject(faults.error(403, 'InvalidObjectState'), 'GET', '/' + reference.key)
    assert client.load(client.write(bytes(size), 2), size) == bytes(size)


def test_a_commit_verifies_a_small_object(client: Client) -> None:
    client.put(client.write(b'small').key, b'SMALL')
    assert client.load(client.write(b'small'), 5) == b'small'


@pytest.mark.parametrize('damaged', [SMALL[::-1], SMALL[1:], SMALL + b'!'], ids='same < >'.split())
def test_a_corrupt_object_is_refused_and_repaired(client: Client, damaged: bytes) -> None:
    reference = client.write(SMALL)
    client.put(reference.key, damaged)
    with pytest.raises(BrokenData, match='is corrupt.*To repair'):
        client.load(reference, len(SMALL))
    with pytest.raises(BrokenData):
        list(client.read(reference))
    assert client.write(SMALL) == reference and client.load(reference, len(SMALL)) == SMALL


@pytest.mark.parametrize('data', [SMALL, LARGE], ids=['small', 'large'])
def test_a_file_that_changes_never_arrives(client: Client, data: bytes) -> None:
    client.path.write_bytes(data)
    with open(client.path, 'r+b', 0) as file:
        found = measure(file)
        os.pwrite(file.fileno(), b'changed', len(data) - 100)
        with pytest.raises(FileChanged):
            client.upload(Reference(client.bucket.id, found.digest, 1), file, found)
    assert not list(client.list()) and not list(client.unfinished())


@pytest.mark.parametrize('proxy', [SeaweedFS], indirect=True)       # it accepts every region
@pytest.mark.parametrize('has_moved', [False, True])
def test_a_bucket_in_another_region(client: Client, store: FaultyStore, has_moved: bool) -> None:
    def redirect(exchange: Exchange) -> None:
        if '/eu-west-3/' not in exchange.headers['Authorization']:
            faults.error(301, 'PermanentRedirect')(exchange)
            exchange.answer_headers['x-amz-bucket-region'] = 'eu-west-3'
    if has_moved:
        client.write(b'before')
    store.inject(redirect, 'PUT')       # the body has to be sent again
    assert client.load(client.write(SMALL), len(SMALL)) == SMALL
    assert store.count('PUT') == 2 + 2 * has_moved


def test_later_requests_are_like_those_of_boto3(client: Client, store: FaultyStore) -> None:
    key, seen = 'a b+c%20/é~?#&=', list[Exchange]()
    store.inject(seen.append)
    for request, result in ((lambda: client.put(key, SMALL), None),
                            (lambda: client.get(key), SMALL), (lambda: client.size(key), 5000)):
        client.close()
        assert request() == request() == result
        first, later = seen[-2:]
        assert (first.path, first.body) == (later.path, later.body)
        differing = {name for name, _ in {*first.headers.items()} ^ {*later.headers.items()}}
        of_boto3 = {'amz-sdk-invocation-id', 'amz-sdk-request'}
        assert differing - {'Authorization', 'X-Amz-Date'} == of_boto3


@pytest.mark.parametrize('fault', [faults.slow_down, faults.away, faults.corrupt_request,
                                   faults.error(200, 'InternalError')])
def test_later_requests_fail_like_those_of_boto3(client: Client, store: FaultyStore,
                                                 fault: faults.Fault) -> None:
    client.put('key', b'first')
    store.inject(fault, times=1)
    client.put('key', SMALL)
    assert (client.counters['retries'], store.count('PUT'), client.get('key')) == (1, 3, SMALL)
    assert client.size('missing') is None
    with pytest.raises(MissingObject):
        client.get('missing')
    store.inject(faults.denied)
    with pytest.raises(BucketRefused, match='AccessDenied.* PutObject'):
        client.put('key', b'')


def rejects_crc(exchange: Exchange) -> None:
    if any('checksum' in name.lower() for name in exchange.headers):
        faults.error(501, 'NotImplemented')(exchange)


def test_a_store_without_the_newer_checksums(client: Client, store: FaultyStore) -> None:
    store.inject(rejects_crc)
    reference, other = client.write(LARGE), client.write(SMALL)
    assert client.load(other, len(SMALL)) == SMALL
    client.delete([reference.key, other.key])
    assert not list(client.list())


@pytest.mark.parametrize('fault', [faults.full, faults.away, None], ids=['full', 'away', 'slow'])
def test_an_outage_ends_in_a_retryable_error(store: FaultyStore,
                                             fault: faults.Fault | None) -> None:
    client = BucketClient(new_prefix()._replace(endpoint=store.endpoint), timeout=.3)
    store.inject(fault or faults.Hold())
    with pytest.raises(BucketUnavailable, match='s3://neo/site-.*/key is unavailable'):
        client.put('key', b'data')
    assert 1 <= store.count('PUT') <= 3
    client.close()


@pytest.mark.parametrize('proxy', [SeaweedFS], indirect=True)
def test_a_busy_store_is_retried_until_the_timeout(client: Client, store: FaultyStore,
                                                   monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(s3, 'FIRST_DELAY', .001)
    store.inject(faults.slow_down, times=3 * s3.ATTEMPTS)
    client.put('key', b'data')


@pytest.mark.parametrize('proxy', [SeaweedFS], indirect=True)
def test_an_answer_that_trickles_times_out(client: Client, store: FaultyStore) -> None:
    reference = client.write(SMALL[:300])
    store.inject(faults.limited_to(40), 'GET')
    with closing(BucketClient(client.bucket, timeout=.6)) as impatient:
        for answer in impatient.read(reference), impatient.list():
            with pytest.raises(BucketUnavailable):
                list(answer)


@pytest.mark.parametrize('proxy', [SeaweedFS], indirect=True)
def test_a_slow_transfer_may_outlast_the_timeout(client: Client, store: FaultyStore) -> None:
    def join_slowly(exchange: Exchange) -> None:
        exchange.forward()
        exchange.rate = len(exchange.answer) // 3
    client.put('piece', SMALL * 3)
    store.inject(faults.limited_to(len(SMALL)), 'GET')
    store.inject(join_slowly, 'POST', 'uploadId')
    with closing(BucketClient(client.bucket, timeout=2)) as slow, open(client.path, 'wb') as file:
        slow.put_file('file', file, ['piece'])
        assert slow.get('file') == SMALL * 3


def test_an_upload_that_is_aborted_in_the_store_can_be_retried(client: Client,
                                                               store: FaultyStore) -> None:
    def abort(_: Exchange) -> None:
        upload, = client.unfinished()
        client.abort(upload)
        client.abort(upload)
    store.inject(abort, 'POST', 'uploadId', times=1)
    with pytest.raises(BucketUnavailable, match='was aborted'):
        client.write(LARGE)


def test_missing_and_forbidden_differ(client: Client, store: FaultyStore) -> None:
    client.put('there', b'data')
    client.put('there.too', b'')
    store.inject(faults.unsorted, 'GET', 'list-type')
    assert client.size('absent') is None and client.size('there') == 4
    store.inject(faults.denied, path=client.bucket.prefix + '/')        # not in listings
    assert client.size('absent') is None
    with pytest.raises(MissingObject):
        client.get('absent')
    with pytest.raises(BucketRefused, match='AccessDenied'):
        client.get('there')
    store.heal()
    with pytest.raises(BucketRefused, match='NoSuchBucket'):
        BucketClient(client.bucket._replace(name='absent')).size('there')


def test_an_error_without_a_code_is_explained_by_a_listing(
        client: Client, store: FaultyStore, monkeypatch: pytest.MonkeyPatch) -> None:
    def no_route(exchange: Exchange) -> None:
        exchange.status, exchange.answer = 404, b'404 page not found'

    def expire(exchange: Exchange) -> None:
        if 'x-amz-security-token' in exchange.headers:
            faults.error(400, 'ExpiredToken')(exchange)
            exchange.answer_headers['x-amz-bucket-region'] = 'us-east-1'
    client.put('there', b'data')
    store.inject(no_route, times=1)     # of a gateway in front of the store
    assert client.get('there') == b'data'
    store.inject(expire)
    with monkeypatch.context() as patch:
        patch.setenv('AWS_SESSION_TOKEN', 'expired')
        client.close()
        client.prepare()
    assert client.size('there') == 4


def test_an_empty_answer_does_not_complete_an_upload(client: Client, store: FaultyStore) -> None:
    """S3 sends the status before it assembles the parts."""
    store.inject(lambda exchange: setattr(exchange, 'status', 200), 'POST', 'uploadId', times=1)
    assert client.size(client.write(LARGE).key) == len(LARGE)


def test_only_a_large_body_waits_for_the_store(client: Client, store: FaultyStore) -> None:
    requests: list[Exchange] = []
    store.inject(requests.append, 'PUT')
    client.put('marker', b'')
    client.write(SMALL)
    client.write(LARGE)
    assert [len(it.body) for it in requests if 'expect' in it.headers] == [PART]


@pytest.mark.parametrize('name, scheme, said', [('AWS_SESSION_TOKEN', 'http:', 'line break'),
                                                ('AWS_CA_BUNDLE', 'https:', 'AWS_CA_BUNDLE')])
def test_a_bad_setting_is_not_an_outage(client: Client, monkeypatch: pytest.MonkeyPatch,
                                        name: str, scheme: str, said: str) -> None:
    monkeypatch.setenv(name, value := 'hunter2\nmore')
    endpoint = client.bucket.endpoint.replace('http:', scheme)
    with pytest.raises(BucketRefused, match=said) as caught:
        BucketClient(client.bucket._replace(endpoint=endpoint)).put('key', b'')
    assert value.split()[0] not in ''.join(format_exception(caught.value))


def put_with(store: FaultyStore) -> str:
    """Write with the endpoint of the environment.  Return the request's signature."""
    requests: list[Exchange] = []
    store.inject(requests.append, 'PUT')
    with closing(BucketClient(Bucket(bytes(8), 'neo', os.urandom(8).hex(), ''))) as client:
        client.put('key', b'')
    return str(requests[0].headers['authorization'])


@pytest.mark.parametrize('name', ['SESSION_TOKEN', 'ENDPOINT_URL_S3', 'REGION', 'DEFAULT_REGION',
                                  'PROFILE', 'CA_BUNDLE', 'MAX_ATTEMPTS'])
def test_an_empty_variable_counts_as_not_set(store: FaultyStore, monkeypatch: pytest.MonkeyPatch,
                                             name: str) -> None:
    monkeypatch.setenv('AWS_ENDPOINT_URL', store.endpoint)
    monkeypatch.setenv('AWS_' + name, '')
    before = dict(os.environ)
    assert '/us-east-1/' in put_with(store)
    assert os.environ == before


@pytest.mark.parametrize('region', ['AWS_REGION', 'AWS_DEFAULT_REGION'])
def test_a_newline_at_the_end_is_ignored(store: FaultyStore, monkeypatch: pytest.MonkeyPatch,
                                         region: str) -> None:
    """A Kubernetes Secret has one if `echo` or an editor has written its value."""
    monkeypatch.delenv('AWS_DEFAULT_REGION', raising=False)
    monkeypatch.setenv(region, 'eu-west-1')
    monkeypatch.setenv('AWS_ENDPOINT_URL', store.endpoint)
    for name in 'AWS_ACCESS_KEY_ID', 'AWS_SECRET_ACCESS_KEY', 'AWS_ENDPOINT_URL', region:
        monkeypatch.setenv(name, os.environ[name] + '\n')
    before = dict(os.environ)
    assert '/eu-west-1/' in put_with(store)
    assert os.environ == before


@pytest.mark.parametrize('value', ['"Site news"', 'first line\nsecond line\n'])
def test_variables_of_the_application_are_not_checked(
        store: FaultyStore, monkeypatch: pytest.MonkeyPatch, value: str) -> None:
    monkeypatch.setenv('AWS_ENDPOINT_URL', store.endpoint)
    monkeypatch.setenv('AWS_MAIL_SIGNATURE', value)
    assert '/us-east-1/' in put_with(store)
    assert os.environ['AWS_MAIL_SIGNATURE'] == value


@pytest.mark.parametrize('name, form, cause', [
    ('AWS_ACCESS_KEY_ID', '"%s"', 'has quotes'), ('AWS_SECRET_ACCESS_KEY', '"%s"', 'has quotes'),
    ('AWS_SECRET_ACCESS_KEY', '%s\nmore', 'has a line break'),
    ('AWS_ENDPOINT_URL', '"%s"', 'has quotes'), ('AWS_DEFAULT_REGION', "'%s'", 'has quotes')])
def test_a_spoiled_variable_is_named(store: FaultyStore, monkeypatch: pytest.MonkeyPatch, name: str,
                                     form: str, cause: str) -> None:
    monkeypatch.setenv('AWS_ENDPOINT_URL', store.endpoint)
    secret = os.environ['AWS_SECRET_ACCESS_KEY']
    monkeypatch.setenv(name, form % os.environ.get(name, ''))
    before = dict(os.environ)
    with pytest.raises(BucketRefused, match='%s.* %s' % (name, cause)) as caught:
        put_with(store)
    assert secret not in ''.join(format_exception(caught.value))
    assert os.environ == before


@pytest.mark.parametrize('default, in_file, used', [
    ('', '', 'eu-west-1'), ('us-east-1', '', 'us-east-1'), ('', 'region = us-east-1', 'us-east-1')])
def test_aws_region_comes_last(store: FaultyStore, monkeypatch: pytest.MonkeyPatch, tmp_path: Path,
                               default: str, in_file: str, used: str) -> None:
    (tmp_path / 'config').write_text('[default]\n' + in_file)
    variables = {'CONFIG_FILE': tmp_path / 'config', 'ENDPOINT_URL': store.endpoint,
                 'DEFAULT_REGION': default, 'REGION': 'eu-west-1'}
    for name, value in variables.items():
        monkeypatch.setenv('AWS_' + name, str(value))
    if not default:
        monkeypatch.delenv('AWS_DEFAULT_REGION')
    assert '/%s/' % used in put_with(store)


def test_listings_are_paged_and_deletions_are_checked(client: Client, store: FaultyStore) -> None:
    keys = ['key%d' % i for i in range(5)]
    for key in keys:
        client.put(key, b'')
    assert [it.key for it in client.list(page=2)] == keys and store.count('GET') == 3
    assert [it.key for it in client.list(after='key1', page=2)] == keys[2:]

    def fail_one(exchange: Exchange) -> None:
        exchange.forward()
        exchange.answer = re.sub(rb'<Deleted>(.*?)</Deleted>',
                                 rb'<Error>\1<Code>InternalError</Code></Error>', exchange.answer,
                                 count=1)
    store.inject(fail_one, 'POST', times=1)
    client.delete(keys)
    assert (store.count('POST'), store.count('DELETE')) == (1, 1) and not list(client.list())


def test_directory_markers_are_not_objects(client: Client) -> None:
    for key in '', 'pins/', 'blobs/', 'pins/one':
        client.put(key, b'')
    assert [it.key for it in client.list()] == ['pins/one']


def test_unfinished_uploads_are_those_of_the_prefix(client: Client) -> None:
    neighbor = BucketClient(client.bucket._replace(prefix=client.bucket.prefix + '2'))
    neighbor._request('create_multipart_upload', 'blobs/theirs')
    neighbor.close()
    assert not list(client.unfinished())
    client._request('create_multipart_upload', 'blobs/ours')
    assert [it.key for it in client.unfinished('blobs/')] == ['blobs/ours']


def test_a_bucket_name_in_the_endpoint(client: Client) -> None:
    wrong = BucketClient(client.bucket._replace(endpoint=client.bucket.endpoint + '/neo'))
    with pytest.raises(BucketRefused, match='endpoint must not contain the bucket name'):
        list(wrong.list())
    wrong.close()


def test_bad_credentials_and_a_missing_extra_are_explained(
        client: Client, monkeypatch: pytest.MonkeyPatch) -> None:
    with monkeypatch.context() as patch:
        patch.delenv('AWS_ACCESS_KEY_ID')
        with pytest.raises(BucketRefused, match='Give this process AWS credentials'):
            client.put('key', b'')
        patch.setenv('AWS_ACCESS_KEY_ID', 'retired')
        with pytest.raises(BucketRefused, match='InvalidAccessKeyId|No such key'):
            client.put('key', b'')
    client.put('key', b'')              # they are read again
    monkeypatch.setitem(sys.modules, 'boto3', None)
    with pytest.raises(BucketRefused, match=r'install neo-zodb\[s3\]'):
        BucketClient(client.bucket)
