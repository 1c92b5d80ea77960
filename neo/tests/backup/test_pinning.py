"""What a backup's pin confirms, and when it goes: handmade files, and a simulated bucket."""
from hashlib import sha256
from pathlib import Path
from random import Random
from typing import Any

import pytest

from neo.backup.saving.pinning import Pinning
from neo.backup.source.source import State
from neo.backup.store import flags
from neo.backup.store.directory import Directory
from neo.backup.store.entries import REFERENCED, Entry
from neo.backup.store.errors import BackupError, Damaged
from neo.backup.store.file_format import Name
from neo.backup.verifying.referenced import PIN, pin_names
from neo.bucket.names import Reference
from neo.client.blobs.record import wrap_reference
from neo.client.exception import BucketRefused, BucketUnavailable
from neo.cluster.table.facts import Facts
from neo.jobs.bucket_deletion import pins
from neo.protocol.types import NO_BUCKETS, NO_POLICIES, Bucket, Encoding, Record
from neo.simulation.bucket import BUCKET, SimulatedClient, Store
from neo.simulation.world import World

from .handmade import add, begun, path_of, summary

ROUND = 7
PREVIOUS = BUCKET._replace(id=b'bucket00', prefix='previous')


def reference(tid: int, bucket: Bucket = BUCKET) -> Reference:
    return Reference(bucket.id, sha256(b'%d' % tid).digest(), 1)


def referenced(blob: Reference) -> Entry:
    record = wrap_reference(Record(1, 0, None, 0, b'', b'pickle', None), 1, blob)
    return REFERENCED, 1, Encoding.BLOB, record.checksum, record.data, None, 1, blob.digest


class Buckets:
    """A simulated store for each bucket.  This is all that `Pinning` uses of a `Source`."""

    def __init__(self) -> None:
        self.buckets = self
        self.stores = {bucket: Store(World(1), Random(1)) for bucket in (PREVIOUS, BUCKET)}

    def client_of(self, bucket: Bucket) -> SimulatedClient:
        client = SimulatedClient(self.stores[bucket])
        client.bucket = bucket
        return client


class Scene:
    """A directory that only references blobs.  The cluster is at tid 3, and has announced a round
    with that tid in both of its buckets."""

    def __init__(self, folder: Directory) -> None:
        self.folder, self.name = folder, folder.identity.pin
        self.source: Any = Buckets()
        self.stores = self.source.stores
        self.state = State(0, b'cluster', b'history', None, 3, (), 0, 0,
                           buckets=(PREVIOUS, BUCKET), current_bucket=BUCKET.id)
        self.messages: list[str] = []
        self.restart()
        self.pinning.choose(True)
        self.pinning.pin(self.source, self.state)
        for store in self.stores.values():
            store.write(pins.Round(ROUND, 3, b'c' * 16).key, b'')

    def restart(self) -> None:
        self.pinning = Pinning(self.folder, self.messages.append)

    def back_up(self, *tids: int, bucket: Bucket = BUCKET, **fields: Any) -> list[Name]:
        """Add a file for each tid, which references one blob."""
        settings = NO_BUCKETS._replace(buckets=self.state.buckets)
        facts = Facts(policies=NO_POLICIES._replace(blobs=settings))
        names = [add(self.folder, summary(tid - 1, tid, blobs=1, facts=facts, **fields),
                     [begun(tid), referenced(reference(tid, bucket))]) for tid in tids]
        self.folder.record_extent()
        return names

    def maintain(self) -> None:
        list(self.pinning.maintain(self.source, self.state))

    def reports(self, text: str) -> int:
        return sum(text in message for message in self.messages)

    def pin(self, bucket: Bucket = BUCKET) -> Any:
        return pins.read(self.source.client_of(bucket), self.name)

    def confirmed(self, bucket: Bucket = BUCKET) -> tuple[int, list[int]]:
        """Return the round that the pin has confirmed, and the tids whose blobs it needs."""
        pin = self.pin(bucket)
        return pin.round, [tid for tid in range(1, 5) if pin.needs(reference(tid).key)]


@pytest.fixture
def scene(folder: Directory) -> Scene:
    return Scene(folder)


# -- confirmations --------------------------------------------------------------------------------
@pytest.mark.parametrize('is_noticed', [True, False])
@pytest.mark.parametrize('index', [0, 1, 2])
def test_no_round_is_confirmed_while_a_file_is_missing(scene: Scene, index: int,
                                                       is_noticed: bool) -> None:
    """The file is that of an older full backup, so the current one has passed the round."""
    path = path_of(scene.folder, scene.back_up(1, 2, 3)[index])
    add(scene.folder, summary(0, 3, branch=2, copy=2))
    away = path.rename(path.with_name('away'))
    if is_noticed:
        scene.folder.refresh()
    with pytest.raises(BackupError):
        scene.maintain()
    assert scene.confirmed() == (0, [])
    away.rename(path)
    scene.folder.refresh()
    scene.maintain()
    assert scene.confirmed() == (ROUND, [1, 2, 3])


def test_no_round_is_confirmed_while_a_file_is_damaged(scene: Scene) -> None:
    """No branch has a problem, because a rewrite replaces the file.  It may still be read."""
    old, *_ = scene.back_up(1, 2, 3)
    add(scene.folder, summary(0, 1)._replace(name=old._replace(rewrite=1)))
    path_of(scene.folder, old).write_bytes(b'')
    scene.folder.refresh()
    assert not scene.folder.branches[0].problem
    with pytest.raises(BackupError, match='may reference any blob'):
        scene.maintain()
    assert scene.confirmed() == (0, [])


def test_the_blobs_of_replaced_files_and_unfinished_backups_are_needed(scene: Scene) -> None:
    old, *_ = scene.back_up(1, 2, 3)
    add(scene.folder, summary(0, 1)._replace(name=old._replace(rewrite=1)))
    add(scene.folder, summary(0, 4, branch=2, copy=2, complete=False, blobs=1),
        [begun(4), referenced(reference(4))])
    scene.maintain()
    assert scene.confirmed() == (ROUND, [1, 2, 3, 4])


@pytest.mark.parametrize('in_backup, in_cluster', [(2, 3), (3, 2)])
def test_a_round_is_not_confirmed_before_its_tid(scene: Scene, in_backup: int,
                                                 in_cluster: int) -> None:
    """If the backup is ahead, its last transactions are of another timeline."""
    scene.back_up(*range(1, in_backup + 1))
    scene.state = scene.state._replace(last=in_cluster)
    scene.maintain()
    assert scene.confirmed() == (0, [])


def test_no_round_is_confirmed_during_the_first_backup(scene: Scene) -> None:
    scene.back_up(1, 2, 3, complete=False)
    scene.maintain()
    assert scene.confirmed() == (0, [])


def test_a_bucket_that_fails_is_reported_and_holds_up_no_other(scene: Scene) -> None:
    scene.back_up(1, 2, 3)
    scene.stores[PREVIOUS].refuses = True
    with pytest.raises(BucketRefused):
        scene.maintain()
    assert scene.confirmed() == (ROUND, [1, 2, 3])


def test_a_bucket_that_only_the_backup_knows_is_confirmed_too(scene: Scene) -> None:
    scene.back_up(1, 2, 3, bucket=PREVIOUS)
    scene.state = scene.state._replace(buckets=(BUCKET,))
    scene.maintain()
    assert scene.confirmed(PREVIOUS) == (ROUND, [1, 2, 3])
    assert scene.confirmed() == (ROUND, [])


@pytest.mark.parametrize('bucket', [PREVIOUS, BUCKET])
def test_an_inaccessible_previous_bucket_is_reported_once_if_files_need_it(
        scene: Scene, bucket: Bucket) -> None:
    scene.back_up(1, bucket=bucket)
    scene.state = scene.state._replace(buckets=(BUCKET,))
    scene.stores[PREVIOUS].refuses = True
    scene.maintain()
    scene.maintain()
    assert scene.reports('Older points in time may lack their blobs') == (bucket == PREVIOUS)


@pytest.mark.parametrize('references', [True, False])
def test_a_directory_that_has_lost_the_name_of_its_pin_confirms(scene: Scene,
                                                                references: bool) -> None:
    scene.back_up(1, 2, 3)
    scene.pinning.choose(references)
    flags.change(scene.folder, scene.name + PIN, False)
    scene.restart()
    assert bool(scene.pinning.name_in_use) == references
    scene.pinning.is_needed = not references
    scene.maintain()
    assert scene.confirmed() == (ROUND, [1, 2, 3]) and pin_names(scene.folder) == [scene.name]


# -- removed pins ---------------------------------------------------------------------------------
@pytest.mark.parametrize('bucket', [BUCKET, PREVIOUS])
def test_a_removed_pin_is_reported_if_files_need_it(scene: Scene, bucket: Bucket) -> None:
    scene.back_up(1, 2)
    pins.remove(scene.source.client_of(bucket), scene.name)
    scene.maintain()
    assert scene.pin(bucket) and scene.pinning.was_unpinned == (bucket == BUCKET)


@pytest.mark.parametrize('was_removed', [False, True])
def test_a_moved_directory_was_protected_only_if_its_previous_pin_exists(
        scene: Scene, was_removed: bool) -> None:
    client = scene.source.client_of(BUCKET)
    scene.back_up(1)
    flags.change(scene.folder, 'previous' + PIN, True)
    pins.remove(client, scene.name)
    if not was_removed:
        pins.create(client, 'previous', 'a backup')
    scene.maintain()
    assert scene.pinning.was_unpinned == scene.reports('may have been deleted') == was_removed
    assert scene.reports('was moved or copied') == (not was_removed)


def test_a_removed_pin_is_reported_if_an_unreadable_file_may_need_it(scene: Scene) -> None:
    name, = scene.back_up(1)
    pins.remove(scene.source.client_of(BUCKET), scene.name)
    path_of(scene.folder, name).write_bytes(b'')
    scene.restart()
    scene.pinning.pin(scene.source, scene.state)
    assert scene.pin() and scene.pinning.was_unpinned


def test_a_pin_stays_until_no_file_needs_it(scene: Scene) -> None:
    names = scene.back_up(1, 2, 3)
    scene.pinning.choose(False)
    add(scene.folder, summary(0, 3, branch=2, copy=2))
    scene.restart()
    scene.maintain()
    assert scene.confirmed() == (ROUND, [1, 2, 3]) and not scene.pin(PREVIOUS)
    assert pin_names(scene.folder) == [scene.name] == [scene.pinning.name_in_use]
    scene.folder.remove(names)
    scene.maintain()
    assert not scene.pin() and not pin_names(scene.folder) and not scene.pinning.name_in_use
    scene.maintain()
    assert scene.reports('no longer references any blob') == 1


@pytest.mark.parametrize('harm', [Path.unlink, lambda path: path.write_bytes(b'')],
                         ids=['missing', 'emptied'])
def test_a_pin_stays_while_a_lost_file_may_need_it(scene: Scene, harm: Any) -> None:
    name, = scene.back_up(1)
    scene.pinning.choose(False)
    add(scene.folder, summary(1, 2))
    harm(path_of(scene.folder, name))
    scene.folder.refresh()
    scene.maintain()
    assert scene.pin() and scene.pin(PREVIOUS) and pin_names(scene.folder)


def test_a_pin_stays_if_a_file_turns_out_to_be_unreadable(scene: Scene) -> None:
    name, = scene.back_up(1)
    scene.pinning.choose(False)
    path_of(scene.folder, name).write_bytes(b'')
    with pytest.raises(Damaged):
        scene.maintain()
    assert scene.pin() and pin_names(scene.folder)


def test_the_current_pins_stay_as_long_as_new_files_may_need_them(scene: Scene) -> None:
    scene.back_up(1, bucket=PREVIOUS)
    scene.state = scene.state._replace(buckets=(BUCKET,))
    scene.maintain()
    assert scene.pin() and pin_names(scene.folder)


@pytest.mark.parametrize('references', [True, False])
def test_the_name_of_the_pins_outlasts_forgotten_buckets(scene: Scene, references: bool) -> None:
    """New files may need it, or a damaged one."""
    first, _ = scene.back_up(1, 2)
    scene.pinning.choose(references)
    if not references:
        path_of(scene.folder, first).write_bytes(b'')
        scene.folder.refresh()
    scene.state = scene.state._replace(buckets=(), forgotten=(PREVIOUS, BUCKET))
    pins.remove(scene.source.client_of(BUCKET), scene.name)
    scene.maintain()
    assert pin_names(scene.folder) and not scene.pin()


def test_a_pin_that_cannot_be_removed_keeps_confirming(scene: Scene) -> None:
    scene.pinning.choose(False)
    scene.stores[BUCKET].denies = 'delete'
    add(scene.folder, summary(0, 2))
    scene.maintain()
    assert scene.confirmed() == (0, []) and scene.pin().holder == scene.folder.identity.holder
    add(scene.folder, summary(2, 3))
    scene.maintain()
    assert scene.confirmed() == (ROUND, []) and pin_names(scene.folder)
    assert scene.reports('may not delete its pin') == 1
    scene.stores[BUCKET].remove([pins.PINS + scene.name])
    scene.maintain()
    assert not scene.pin() and not pin_names(scene.folder)


def test_the_operator_is_not_advised_to_unpin_while_another_bucket_is_needed(scene: Scene) -> None:
    scene.back_up(1)
    add(scene.folder, summary(1, 2))    # this file needs no bucket
    scene.pinning.choose(False)
    scene.stores[PREVIOUS].denies = 'delete'
    scene.maintain()
    assert scene.pin(PREVIOUS) and not scene.reports('may not delete its pin')


# -- before references are written ----------------------------------------------------------------
def test_the_choice_to_reference_outlasts_the_process(scene: Scene) -> None:
    scene.restart()
    assert scene.pinning.references
    scene.pinning.choose(True)
    scene.pinning.choose(False)
    assert scene.messages == ['blobs in a bucket are only referenced from now on',
                              'blobs in a bucket are included from now on']


def test_no_reference_is_written_without_a_pin(scene: Scene) -> None:
    entries = [begun(1), referenced(reference(1))]
    scene.restart()
    with pytest.raises(BucketUnavailable):
        list(scene.pinning.checked(entries))
    scene.pinning.pin(scene.source, scene.state)
    assert list(scene.pinning.checked(entries)) == entries
    scene.pinning.pin(scene.source, scene.state._replace(buckets=(), forgotten=(BUCKET,)))
    with pytest.raises(BucketUnavailable):
        list(scene.pinning.checked(entries))


def test_a_previous_bucket_that_fails_stops_only_references_to_it(scene: Scene) -> None:
    scene.restart()
    scene.stores[PREVIOUS].refuses = True
    scene.pinning.pin(scene.source, scene.state)
    assert list(scene.pinning.checked([referenced(reference(1))]))
    with pytest.raises(BucketRefused):
        list(scene.pinning.checked([referenced(reference(1, PREVIOUS))]))
    scene.restart()
    scene.stores[BUCKET].refuses = True
    with pytest.raises(BucketRefused):
        scene.pinning.pin(scene.source, scene.state)
