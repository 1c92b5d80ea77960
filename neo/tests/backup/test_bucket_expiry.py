"""What only an expiry in a bucket has to mind: permissions, leases and the cost of requests."""
from collections.abc import Iterator
from concurrent.futures import ThreadPoolExecutor
from contextlib import closing

import pytest

from neo.backup.medium import leases
from neo.backup.medium.bucket import BucketMedium
from neo.backup.medium.coordination import LeaseLost
from neo.backup.retention.clock import ClockGuard
from neo.backup.retention.expiry import expire
from neo.backup.retention.unused_contents import sweep
from neo.backup.store.directory import Directory
from neo.backup.store.errors import BackupError
from neo.protocol.types import Bucket

from ..bucket_faults import FaultyStore, denied, years_later
from ..buckets import new_prefix, server
from ..counting import calls_of
from ..daemons import DEADLINE, wait_for
from .nights import KEEP, SECOND, Blob, night, state_on


@pytest.fixture
def store() -> Iterator[FaultyStore]:
    with FaultyStore(server().endpoint) as store:
        yield store


@pytest.fixture
def bucket(store: FaultyStore) -> Bucket:
    return new_prefix()._replace(endpoint=store.endpoint)


@pytest.fixture
def medium(bucket: Bucket) -> Iterator[BucketMedium]:
    """It has two full backups.  Only the expired one has the blob `old`."""
    with closing(BucketMedium(bucket)) as medium:
        with Directory(medium).writing() as folder:
            night(folder, 1, {1: Blob(b'old')})
            night(folder, 1, {}, **SECOND)
        yield medium


def expire_on(folder: Directory, day: int) -> None:
    clock = ClockGuard(folder, KEEP, is_trusted=True)
    expire(folder, state_on(day), KEEP, clock, print, lambda: False)


def test_credentials_that_cannot_delete_are_an_error(store: FaultyStore,
                                                     medium: BucketMedium) -> None:
    store.inject(denied, 'DELETE', 'probe')
    with Directory(medium).expiring() as folder, pytest.raises(BackupError, match='cannot delete'):
        expire_on(folder, 30)


def test_an_expiry_whose_lease_has_lapsed_does_not_succeed(store: FaultyStore,
                                                           medium: BucketMedium) -> None:
    with Directory(medium).expiring() as folder:
        store.inject(years_later, 'GET', 'leases')
        with pytest.raises(LeaseLost):
            expire_on(folder, 2)


def test_a_waiting_backup_gets_its_turn_and_may_reuse_a_blob(
        bucket: Bucket, medium: BucketMedium, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(leases, 'TURN', 0)
    monkeypatch.setattr(leases, 'POLL', .05)

    def back_up() -> None:
        with closing(BucketMedium(bucket)) as own, Directory(own).writing() as folder:
            night(folder, 2, {1: Blob(b'old')}, **SECOND)

    def is_waiting() -> bool:
        return any(name.startswith(leases.WAIT) for name in medium.names('leases'))

    with ThreadPoolExecutor(1) as pool, Directory(medium).expiring() as folder:
        backup = pool.submit(back_up)
        wait_for(is_waiting, 'the backup to ask for its turn')
        medium.coordination.confirm()   # this lists the leases, like the periodic renewal
        expire_on(folder, 30)
        assert [name.copy for name in folder.intact] == [2, 2]
        assert len(list(folder.contents.names())) == 1
        backup.result(DEADLINE)


def test_readers_are_kept_out_once_for_each_batch_of_unused_contents(
        medium: BucketMedium, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr('neo.backup.retention.unused_contents.AT_ONCE', 2)
    with Directory(medium).writing() as folder:
        night(folder, 2, {1: Blob(b'second'), 2: Blob(b'third')})
        folder.remove(folder.branches[0].names)
        with calls_of(Directory.without_readers) as calls:
            list(sweep(folder, print))
        assert list(folder.contents.names()) == []
        assert len(calls) == 2
