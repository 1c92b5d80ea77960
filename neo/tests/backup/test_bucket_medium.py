"""Files of a backup in a bucket, while the store misbehaves."""
import tempfile
from collections.abc import Iterator
from contextlib import closing, suppress
from pathlib import Path
from random import Random

import pytest

from neo.backup.medium import bucket, transfers
from neo.backup.medium.bucket import BucketMedium
from neo.bucket import s3
from neo.bucket.prefix import BucketClient
from neo.client.exception import BucketRefused, BucketUnavailable
from neo.history.errors import MigrationError
from neo.protocol.limits import MiB

from .. import bucket_faults as faults
from ..bucket_faults import Exchange, Fault, FaultyStore
from ..buckets import STORES, new_prefix, running
from ..full_disk import SmallDisk
from ..servers.garage import Garage
from ..servers.minio import MinIO
from ..servers.seaweedfs import SeaweedFS

# For the tests that depend on how a server behaves.
on_all_stores = pytest.mark.parametrize('store', STORES, indirect=True)


@pytest.fixture
def store(request: pytest.FixtureRequest) -> Iterator[FaultyStore]:
    with FaultyStore(running(getattr(request, 'param', SeaweedFS)).endpoint) as store:
        yield store


@pytest.fixture
def medium(store: FaultyStore) -> Iterator[BucketMedium]:
    with closing(BucketMedium(new_prefix()._replace(endpoint=store.endpoint))) as medium:
        yield medium


def upload(medium: BucketMedium, name: str, data: bytes) -> None:
    file = medium.create()
    try:
        for at in range(0, len(data), MiB + 1):
            file.write(data[at:at + MiB + 1])
        file.finish(name)
        medium.publish([file])
    finally:
        file.discard()


@pytest.mark.parametrize('store, size', [
    *[(SeaweedFS, size) for size in (0, 1, 4 * MiB + 1, 9 * MiB, 9 * MiB + 1)],
    *[pytest.param(kind, size, marks=pytest.mark.long)
      for kind in (MinIO, Garage) for size in (0, 9 * MiB + 1)]], indirect=['store'])
def test_a_file_of_any_size_arrives_with_checksums_and_is_read_in_spite_of_cuts(
        medium: BucketMedium, store: FaultyStore, size: int,
        monkeypatch: pytest.MonkeyPatch) -> None:
    def require_checksum(exchange: Exchange) -> None:
        if not (exchange.headers['Content-MD5'] or exchange.headers['x-amz-copy-source']):
            faults.denied(exchange)
    monkeypatch.setattr(transfers, 'PIECE', 9 * MiB)
    store.inject(require_checksum, 'PUT')
    store.inject(faults.corrupt_request, 'PUT', times=1)
    data = Random(size).randbytes(size)
    upload(medium, 'file', data)
    assert list(medium.files()) == [medium.stat('file')]
    assert bool(store.count('PUT', '.unfinished-')) == (size > 9 * MiB)
    store.inject(faults.cut, 'GET', '/file', times=2)
    assert medium.get('file') == data
    with medium.open('file', size // 3, size + 9) as stream:
        assert stream.size == size
        assert stream.read(5) + stream.read(size) == data[size // 3:]


@on_all_stores
@pytest.mark.parametrize('size', [MiB, 5 * MiB])
def test_no_large_body_has_to_arrive_within_a_lease(medium: BucketMedium, store: FaultyStore,
                                                    size: int) -> None:
    fenced = []
    store.inject(lambda exchange: fenced.append(len(exchange.body)), path='X-Amz-Expires')
    with medium.coordination.writing():
        upload(medium, 'file', bytes(size))
    assert max(fenced) < 1000 and medium.get('file') == bytes(size)


def test_a_failed_upload_frees_its_local_space_at_once(
        medium: BucketMedium, store: FaultyStore, tmp_path: Path,
        monkeypatch: pytest.MonkeyPatch) -> None:
    with closing(SmallDisk(tmp_path, 6 * MiB)) as disk:
        monkeypatch.setattr(tempfile, 'tempdir', disk.folder)
        store.inject(faults.denied, 'PUT')
        with pytest.raises(BucketRefused) as raised:
            upload(medium, 'file', bytes(5 * MiB))
        assert raised.tb and disk.free() == 6 * MiB


@pytest.mark.long
def test_copying_a_part_may_take_longer_than_the_timeout(store: FaultyStore) -> None:
    def slowly(exchange: Exchange) -> None:
        with suppress(BucketUnavailable):       # this lasts for the timeout
            client.put('silent', b'')
    prefix = new_prefix()._replace(endpoint=store.endpoint)
    with closing(BucketClient(prefix)) as patient:
        patient.put('piece', bytes(5 * MiB))
    with closing(BucketClient(prefix, 5)) as client, tempfile.TemporaryFile() as file:
        store.inject(faults.Hold(), 'PUT', 'silent')
        store.inject(slowly, 'PUT', 'partNumber')
        client.put_file('file', file, ['piece'])
        assert client.size('file') == 5 * MiB


@on_all_stores
def test_a_file_that_is_replaced_while_it_is_read_is_not_mixed(
        medium: BucketMedium, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(transfers, 'WINDOW', 2)
    medium.put('file', b'old!')
    with medium.open('file') as stream, pytest.raises(BucketUnavailable, match='was replaced'):
        medium.put('file', b'new!')
        stream.read(4)


@on_all_stores
def test_only_what_the_store_lacks_is_missing(medium: BucketMedium) -> None:
    medium.put('file.other')
    for read in medium.get, medium.stat:
        with pytest.raises(FileNotFoundError):
            read('file')
    with closing(BucketMedium(medium.client.bucket._replace(name='absent'))) as absent:
        for read in absent.get, absent.stat:
            with pytest.raises(BucketRefused):
                read('file')


@pytest.mark.parametrize('fault', [faults.away, faults.error(500, 'InternalError')])
def test_an_outage_is_retried_unless_the_backup_is_stopped(
        medium: BucketMedium, store: FaultyStore, fault: Fault,
        monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(s3, 'FIRST_DELAY', .001)
    store.inject(fault, times=2 * s3.ATTEMPTS)
    medium.put('file')
    store.inject(fault, times=2 * s3.ATTEMPTS)
    medium.coordination.stop = lambda: True
    with pytest.raises(BucketUnavailable):
        medium.put('file')


def test_fenced_requests_find_the_region(medium: BucketMedium, store: FaultyStore) -> None:
    def like_amazon(exchange: Exchange) -> None:
        header = exchange.headers.get('Authorization', '')
        if 'eu-west-3' not in header + exchange.path:
            code = b'HeaderMalformed' if header else b'QueryParametersError'
            exchange.status = 400
            exchange.answer = (b'<Error><Code>Authorization%s</Code><Region>eu-west-3</Region>'
                               b'</Error>' % code)
    store.inject(like_amazon)
    with medium.coordination.writing():
        medium.close()                  # new connections know no region
        medium.put('file', b'data')
        assert medium.get('file') == b'data'
        medium.close()
        medium.remove('file')


def page_of_a_gateway(exchange: Exchange) -> None:
    exchange.status, exchange.answer = 200, b'<html>Maintenance</html>'


@pytest.mark.parametrize('fault', [
    faults.away, faults.denied, faults.error(403, 'InvalidObjectState'), page_of_a_gateway])
def test_an_outage_or_a_refusal_is_neither_damage_nor_success(
        medium: BucketMedium, store: FaultyStore, fault: Fault,
        monkeypatch: pytest.MonkeyPatch) -> None:
    medium.put('file', b'data')
    monkeypatch.setattr(bucket, 'TIMEOUT', .1)
    store.inject(fault)
    with closing(BucketMedium(medium.client.bucket)) as impatient:
        for use in impatient.get, impatient.exists, impatient.names, impatient.put:
            with pytest.raises((BucketRefused, BucketUnavailable)):
                use('file')


@on_all_stores
def test_a_writer_aborts_abandoned_uploads_of_its_own_backup(medium: BucketMedium) -> None:
    for name in 'file', 'blobs/ab/content', 'nested/file':
        medium.client._request('create_multipart_upload', name)
    with medium.coordination.writing():
        assert [upload.key for upload in medium.client.unfinished()] == ['nested/file']


def test_a_failing_tmpdir_is_no_fault_of_the_medium(
        medium: BucketMedium, tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(tempfile, 'tempdir', str(tmp_path / 'absent'))
    with pytest.raises(MigrationError, match='absent: .* Set TMPDIR'):
        upload(medium, 'file', bytes(5 * MiB))
    assert not medium.names()
