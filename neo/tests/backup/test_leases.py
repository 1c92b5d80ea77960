"""The locks of a backup in a bucket, on real servers."""
from collections.abc import Iterator
from concurrent.futures import ThreadPoolExecutor, wait
from contextlib import ExitStack, suppress

import pytest

from neo.backup.medium import leases
from neo.backup.medium.coordination import Identity, LeaseLost
from neo.backup.medium.leases import FOLDER, Leases
from neo.bucket.prefix import BucketClient
from neo.client.exception import BucketUnavailable
from neo.history.errors import Interrupted
from neo.protocol.types import Bucket

from ..bucket_faults import Exchange, FaultyStore, Hold, away, denied, years_later
from ..buckets import new_prefix, running, server
from ..daemons import wait_for
from ..servers.garage import Garage
from ..servers.minio import MinIO
from ..servers.s3_server import S3Server
from ..servers.seaweedfs import SeaweedFS

SHORT = 8                       # seconds: the term of a lease whose end a test waits for


def process(bucket: Bucket, proxy: FaultyStore | None = None,
            term: int = 600) -> tuple[Leases, BucketClient]:
    client = BucketClient(bucket._replace(endpoint=proxy.endpoint) if proxy else bucket)
    with pytest.MonkeyPatch.context() as patch:
        patch.setattr(leases, 'TERM', term)
        found = Leases(client, lambda: Identity(1, '', ''))
    client.delete(['connected'])
    list(client.list())
    return found, client


@pytest.fixture
def proxy() -> Iterator[FaultyStore]:
    with FaultyStore(server().endpoint) as found:
        yield found


@pytest.fixture(autouse=True)
def impatient(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(leases, 'POLL', .1)
    monkeypatch.setattr('neo.bucket.s3.ATTEMPTS', 2)


class Delayed(list[Exchange]):
    """The fault of a request that is still on its way when its sender gives up."""

    def __call__(self, exchange: Exchange) -> None:
        self.append(exchange)
        away(exchange)

    def arrive(self) -> set[int]:
        for exchange in self:
            exchange.sent = None
            exchange.forward()
        return {exchange.status for exchange in self}


@pytest.mark.long
@pytest.mark.parametrize('kind', [SeaweedFS, MinIO, Garage])
def test_the_store_refuses_changes_that_arrive_in_the_next_turn(kind: type[S3Server]) -> None:
    bucket, late = new_prefix(running(kind)), Delayed()
    with FaultyStore(bucket.endpoint) as proxy:
        (old, sender), (new, client) = process(bucket, proxy, SHORT), process(bucket)
        with old.writing():
            for key in 'file', 'blobs/a', 'blobs/b', 'x', 'y', 'z':
                sender.put(key, b'kept')
            sender.delete(['x'])
            sender.delete(['y', 'z'])
            for path in '/file', '/blobs/', '?delete':
                proxy.inject(late, path=path)
            for keys in ['blobs/a'], ['blobs/a', 'blobs/b'], None:
                with pytest.raises(BucketUnavailable) as error:
                    sender.delete(keys) if keys else sender.put('file', b'late')
                assert 'X-Amz' not in str(error.value)
        with new.writing():
            late.arrive()               # MinIO refuses the keys of a batch within a "200 OK"
    assert {listed.key: client.get(listed.key) for listed in client.list()} == dict.fromkeys(
        ['file', 'blobs/a', 'blobs/b'], b'kept')


def test_a_repeated_deletion_cannot_hit_what_its_sender_writes_next(proxy: FaultyStore) -> None:
    (writer, client), late = process(new_prefix(), proxy, SHORT), Delayed()
    proxy.inject(late, 'DELETE', '/blobs/', times=1)
    with suppress(LeaseLost), writer.writing():         # a loaded machine may miss a renewal
        with writer.removing():
            client.delete(['blobs/a'])
        client.put('blobs/a', b'again')
        assert late.arrive() == {403}


@pytest.mark.long
def test_a_lapsed_lease_stays_lost(proxy: FaultyStore) -> None:
    bucket = new_prefix()
    (old, client), (new, _) = process(bucket, proxy, SHORT), process(bucket)
    with old.writing():
        proxy.inject(away)
        with new.writing():
            proxy.heal()
        with pytest.raises(LeaseLost):
            old.confirm()
        with pytest.raises(LeaseLost):
            client.put('file', b'')


@pytest.mark.release
def test_a_request_that_is_late_under_a_valid_lease_is_signed_again(proxy: FaultyStore) -> None:
    def outlast_signature(exchange: Exchange) -> None:
        renewals = proxy.count('PUT', FOLDER)
        wait_for(lambda: proxy.count('PUT', FOLDER) >= renewals + 4, 'one term')
    writer, client = process(new_prefix(), proxy, SHORT)
    proxy.inject(outlast_signature, 'PUT', '/file', times=1)
    with suppress(LeaseLost), writer.writing():         # a loaded machine may miss a renewal
        client.put('file', b'slow')
        assert proxy.count('PUT', '/file') == 2


def test_a_lapse_is_noticed_although_the_local_clock_stood_still(proxy: FaultyStore) -> None:
    writer, _ = process(new_prefix(), proxy)
    with writer.writing():
        proxy.inject(years_later, 'GET')
        with pytest.raises(LeaseLost):
            writer.confirm()


@pytest.mark.parametrize('job', ['writing', 'expiring'])
def test_a_second_process_with_the_same_job_is_refused(job: str) -> None:
    bucket = new_prefix()
    (first, _), (second, _) = process(bucket), process(bucket)
    with ThreadPoolExecutor() as pool, getattr(first, job)():
        rival = pool.submit(getattr(second, job)().__enter__)
        while not wait([rival], .2).done:
            first.confirm()
        assert isinstance(rival.exception(), BlockingIOError)


def test_a_turn_that_was_only_announced_does_not_count(proxy: FaultyStore) -> None:
    bucket = new_prefix()
    (backup, _), (expiry, _) = process(bucket, proxy), process(bucket)

    def expire() -> None:
        with expiry.expiring():
            pass
    with ThreadPoolExecutor() as pool, backup.writing():
        pool.submit(expire)
        while not backup.has_other_expiry:
            backup.confirm()
        proxy.inject(away, 'PUT', '/write.')
        with pytest.raises(BucketUnavailable):
            backup.give_turn()
        proxy.heal()
        with pytest.raises(LeaseLost):
            backup.confirm()


def test_a_reader_waits_for_no_writer_and_prevents_removals() -> None:
    bucket = new_prefix()
    (writer, _), (reader, _) = process(bucket), process(bucket)
    with writer.writing():
        with reader.reading(), pytest.raises(BlockingIOError), writer.removing():
            pass
        with writer.removing():
            pass


def test_a_reader_waits_for_a_removal(proxy: FaultyStore) -> None:
    bucket = new_prefix()
    (writer, _), (reader, _) = process(bucket), process(bucket, proxy)
    with ThreadPoolExecutor() as pool, ExitStack() as stack, writer.writing():
        with writer.removing():
            begun = pool.submit(stack.enter_context, reader.reading())
            while proxy.count('GET', 'leases') < 3:
                assert not wait([begun], .05).done
        begun.result()


def test_leases_end_without_deletion_and_have_few_versions(
        proxy: FaultyStore, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(leases, 'VERSIONS', 2)
    bucket, said = new_prefix(), list[str]()
    (first, _), (second, client) = process(bucket, proxy), process(bucket)
    proxy.inject(denied, 'DELETE')
    proxy.inject(denied, 'POST')
    with first.writing():
        first.confirm()
        first.confirm()
    assert len(list(client.list(FOLDER))) == 2
    second.notify = said.append
    with second.writing():
        pass
    assert not said and not list(client.list(FOLDER))


@pytest.mark.long
@pytest.mark.parametrize('job', ['writing', 'reading'])
def test_a_lease_that_lasts_deletes_its_earlier_keys(job: str,
                                                     monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(leases, 'VERSIONS', 1)
    holder, client = process(new_prefix(), term=SHORT)

    def numbers() -> list[int]:
        keys = [listed.key for listed in client.list(FOLDER) if listed.key != leases.BELL]
        return sorted(int(key.rpartition('.')[2]) for key in keys)
    with getattr(holder, job)():
        wait_for(lambda: numbers()[0] > 0, 'the deletion of the first key')
        assert len(numbers()) <= 3
    wait_for(lambda: not numbers(), 'the end of the lease')


def test_a_stalled_deletion_of_an_earlier_key_delays_no_renewal(
        proxy: FaultyStore, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(leases, 'VERSIONS', 1)
    writer, _ = process(new_prefix(), proxy)
    stall = Hold()
    proxy.inject(stall, 'DELETE', FOLDER, times=1)
    with writer.writing():
        try:
            while proxy.count('DELETE', FOLDER) < 3:
                writer.confirm()
        finally:
            stall.release()


@pytest.mark.long
def test_a_writer_that_cannot_delete_its_keys_does_not_list_them_for_each_file(
        proxy: FaultyStore, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(leases, 'VERSIONS', 1)
    writer, client = process(new_prefix(), proxy)
    proxy.inject(denied, 'DELETE')

    def confirms_without_listing() -> bool:
        listings = proxy.count('GET', 'list-type')
        writer.confirm()
        return proxy.count('GET', 'list-type') == listings
    with writer.writing():
        # The store dates a lease in whole seconds, and only a later date proves the renewal.
        wait_for(confirms_without_listing, 'a renewal without a listing', interval=1.1)
        client.put('file', b'')


@pytest.mark.long
def test_a_stalled_renewal_is_repeated_in_time(proxy: FaultyStore) -> None:
    writer, _ = process(new_prefix(), proxy, leases.TERM)
    with writer.writing():
        proxy.inject(Hold(), 'PUT', FOLDER, times=1)
        writer.confirm()


def test_no_second_backup_takes_the_turn_that_a_follower_has_given(proxy: FaultyStore) -> None:
    bucket, slow, said = new_prefix(), Hold(), list[str]()
    (follower, _), (expiry, _), (second, _) = process(bucket, proxy), *map(process, [bucket] * 2)
    second.notify, second.stop = said.append, lambda: bool(said)
    with ThreadPoolExecutor() as pool, follower.writing():
        with ExitStack() as stack:
            begun = pool.submit(stack.enter_context, expiry.expiring())
            while not follower.has_other_expiry:
                follower.confirm()
            proxy.inject(slow, 'PUT', '/write.')
            turn = pool.submit(follower.give_turn)
            begun.result()
        try:
            with pytest.raises(Interrupted), second.writing():
                pass
        finally:
            slow.release()
        assert turn.result()


def wait_for_renewals(proxy: FaultyStore, count: int) -> None:
    before = proxy.count('PUT', FOLDER + leases.WRITE)
    wait_for(lambda: proxy.count('PUT', FOLDER + leases.WRITE) >= before + count, 'renewals')


@pytest.mark.long
@pytest.mark.parametrize('kind', [SeaweedFS, MinIO, Garage])
@pytest.mark.release
def test_a_lone_writer_renews_without_listings_until_an_expiry_rings(kind: type[S3Server]) -> None:
    bucket = new_prefix(running(kind))
    with FaultyStore(bucket.endpoint) as proxy, ThreadPoolExecutor() as pool:
        writer, client = process(bucket, proxy, SHORT)
        expiry, _ = process(bucket)

        def expire() -> None:
            with expiry.expiring():
                pass

        with writer.writing():
            wait_for_renewals(proxy, 3)
            listings = proxy.count('GET', 'list-type')
            wait_for_renewals(proxy, 4)
            client.put('file', b'')     # the last listing is too old to sign this
            assert proxy.count('GET', 'list-type') == listings

            expiring = pool.submit(expire)
            wait_for(writer.give_turn, 'the turn of the expiry', SHORT)
            expiring.result()


@pytest.mark.long
def test_a_lone_writer_notices_a_lapse_by_the_date_of_its_lease(proxy: FaultyStore) -> None:
    def date_later(exchange: Exchange) -> None:
        exchange.forward()
        exchange.answer_headers['last-modified'] = 'Fri, 01 Jan 2100 00:00:00 GMT'

    writer, client = process(new_prefix(), proxy, SHORT)
    with writer.writing():
        proxy.inject(date_later, 'HEAD', times=1)
        wait_for(lambda: proxy.count('GET', leases.BELL), 'a renewal')
        with pytest.raises(LeaseLost):
            client.put('file', b'')


@pytest.mark.release
def test_a_writer_that_may_not_read_its_lease_lists_it(proxy: FaultyStore) -> None:
    writer, client = process(new_prefix(), proxy, SHORT)
    proxy.inject(denied, 'HEAD')
    with writer.writing():
        wait_for(lambda: proxy.count('HEAD') >= 8, 'one term')
        client.put('file', b'')
