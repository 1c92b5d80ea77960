"""Credentials that change or expire while a process uses a bucket."""
import json
from collections.abc import Callable
from contextlib import closing
from pathlib import Path

import pytest

from ...bucket.prefix import BucketClient
from ...client.exception import BucketRefused, BucketUnavailable
from ...protocol.limits import MiB
from .. import bucket_faults as faults
from ..buckets import new_prefix, running, server
from ..servers.garage import Garage
from ..servers.minio import MinIO
from ..servers.s3_server import ADMINISTRATOR, User

REQUESTS: list[Callable[[BucketClient], object]] = [
    lambda client: client.put('key', b'data'), lambda client: client.get('key'),
    lambda client: client.put('key', bytes(2 * MiB)), lambda client: list(client.list()),
    lambda client: client.put('key', bytes(3 * MiB)), lambda client: client.size('key'),
    lambda client: client.delete(['key', 'other'])]


@pytest.fixture
def settings(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> Path:
    for name in ADMINISTRATOR.environment:
        monkeypatch.delenv(name)
    monkeypatch.setenv('AWS_CONFIG_FILE', str(tmp_path / 'aws.conf'))
    return tmp_path / 'aws.conf'


@pytest.mark.long
@pytest.mark.parametrize('kind', [MinIO, Garage])
def test_no_request_fails_when_keys_are_rotated(settings: Path, kind: type[Garage]) -> None:
    store = running(kind)
    user = store.new_user()
    settings.write_text(user.profile())
    with closing(BucketClient(new_prefix(store))) as client:
        for request in REQUESTS:
            expected = request(client)
            store.remove_user(user)
            user = store.new_user()
            settings.write_text(user.profile())
            assert request(client) == expected
        store.remove_user(user)
        with pytest.raises(BucketRefused, match='AWS credentials'):
            client.size('key')


@pytest.mark.parametrize('status, code', [(401, 'Unauthorized'), (403, 'AccessDenied')])
def test_rejected_keys_are_read_again(settings: Path, status: int, code: str) -> None:
    old = User.random()

    def reject(exchange: faults.Exchange) -> None:
        if old.access_key in exchange.headers['Authorization']:
            faults.error(status, code)(exchange)
    settings.write_text(old.profile())
    with faults.FaultyStore(server().endpoint) as store, closing(BucketClient(
            new_prefix()._replace(endpoint=store.endpoint))) as client:
        store.inject(reject)
        with pytest.raises(BucketRefused, match=code + '.*AWS credentials'):
            client.size('key')
        assert len(store.requests) == 2         # HEAD, and the listing that explains its answer
        client.prepare()
        settings.write_text(ADMINISTRATOR.profile())
        assert client.size('key') is None


def test_expired_temporary_credentials(settings: Path) -> None:
    def issue(year: int) -> None:
        issued.write_text(json.dumps({
            'Version': 1, 'AccessKeyId': ADMINISTRATOR.access_key,
            'SecretAccessKey': ADMINISTRATOR.secret_key,
            'Expiration': '%d-01-01T00:00:00Z' % year}))
    issued = settings.with_name('issued')
    settings.write_text('[default]\ncredential_process = cat %s\n' % issued)
    issue(2001)
    with closing(BucketClient(new_prefix())) as client:
        with pytest.raises(BucketUnavailable, match='expired. Renew the AWS credentials'):
            client.put('key', b'data')
        issue(2999)
        client.put('key', b'data')


@pytest.mark.parametrize('sections, said', [
    (['profile backup'], 'It uses the AWS profile backup'),
    (['default', 'backup'], r'aws.conf has no \[profile backup\]'),
    ([], r'aws.conf has no \[profile backup\]')])
def test_a_refusal_says_whether_the_profile_was_found(settings: Path, sections: list[str],
                                                      said: str) -> None:
    settings.write_text(''.join(map(ADMINISTRATOR.profile, sections)))
    with faults.FaultyStore(server().endpoint) as store, closing(BucketClient(
            new_prefix()._replace(endpoint=store.endpoint), profile='backup')) as client:
        store.inject(faults.denied)
        with pytest.raises(BucketRefused, match=said):
            client.get('key')


@pytest.mark.long
def test_restricted_credentials_and_a_bucket_name_in_the_endpoint(settings: Path) -> None:
    store = running(MinIO)
    bucket = new_prefix(store)._replace(endpoint=store.endpoint + '/neo')
    own = {'Effect': 'Allow', 'Action': ['s3:*'],
           'Resource': ['arn:aws:s3:::neo', 'arn:aws:s3:::neo/%s/*' % bucket.prefix]}
    user = store.new_user_with({'Version': '2012-10-17', 'Statement': [own]})
    settings.write_text(user.profile())
    with closing(BucketClient(bucket)) as client:
        for request in REQUESTS[:2]:
            with pytest.raises(BucketRefused, match='must not contain the bucket name'):
                request(client)
