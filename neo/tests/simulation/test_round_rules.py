"""The limits and the bookkeeping of a single round of deletion."""
from collections.abc import Iterator
from contextlib import closing

import msgpack
import pytest

from neo.bucket.names import Reference, marker_key
from neo.bucket.prefix import Unfinished
from neo.client.core.primary_requests import Question
from neo.cluster.table.blob_settings import pin_of
from neo.jobs.bucket_deletion import lists, ownership, pins
from neo.protocol.checksum import checksum
from neo.protocol.packets import PinStandby, SetBlobStore
from neo.protocol.types import PinnedStandby
from neo.simulation.inventory import Thread

from .deletion_scene import DELETING, GRACE, LEFT, MARKING, OTHER, SEALING, Scene, store_the_content


@pytest.fixture
def scene() -> Iterator[Scene]:
    """The round that would delete LEFT is about to begin."""
    with closing(Scene(step=0)) as scene, closing(scene.sim):
        scene.run()
        yield scene
    assert not scene.sim.world.violations


def add_standby(scene: Scene) -> Thread:
    """This changes the settings, so another round replaces the running one."""
    standby = PinnedStandby(cluster=OTHER.cluster, cluster_id=OTHER.cluster_id)
    yield scene.sim.applications['C1'].client.attempt(Question(PinStandby(standby, ())))


def end_the_grace_period_exactly(scene: Scene) -> float:
    """Set the store's clock, which counts whole seconds, and return its time."""
    head = lists.read_head(scene.bucket, scene.jobs[SEALING].key)
    assert head is not None
    scene.store.skew = head.store_time + GRACE - scene.sim.world.now
    return head.store_time + GRACE


def test_missing_pins_of_both_sites_are_created(scene: Scene) -> None:
    own = pin_of(scene.owner.cluster_id)
    scene.do(add_standby(scene))
    pins.remove(scene.bucket, own)
    scene.run(more_rounds=1)
    assert set(pins.names(scene.bucket)) == {own, pin_of(OTHER.cluster_id)} and scene.has(LEFT)


def test_a_site_of_the_same_epoch_keeps_the_prefix(scene: Scene) -> None:
    scene.do(add_standby(scene))
    ownership.take_over(scene.bucket, OTHER)
    scene.run(more_rounds=1)
    assert ownership.read(scene.bucket) == OTHER


def test_an_unused_prefix_of_another_cluster_is_forgotten_and_unpinned(scene: Scene) -> None:
    ownership.take_over(scene.bucket, OTHER)
    scene.operator.ask(SetBlobStore(None, None, False))
    scene.run(more_rounds=1)
    assert not scene.sim.primary().tables.in_force.policies.blobs.buckets
    assert pins.names(scene.bucket) == [pin_of(OTHER.cluster_id)] and scene.has(LEFT)


def test_a_pin_is_named_as_soon_as_it_blocks(scene: Scene) -> None:
    pins.create(scene.bucket, 'backup', 'a backup')
    end_the_grace_period_exactly(scene)
    scene.run()
    assert (scene.results[-1].pin, scene.results[-1].blocked) == ('backup', 0)


@pytest.mark.essential
@pytest.mark.parametrize('round, is_kept', [(MARKING, True), (SEALING, False), (DELETING, False)])
def test_a_pin_keeps_what_was_sealed_after_the_round_that_it_has_confirmed(
        scene: Scene, round: int, is_kept: bool) -> None:
    pins.confirm(scene.bucket, 'backup', 'a backup', scene.jobs[round].key, ())
    scene.run()
    assert scene.has(LEFT) == is_kept


@pytest.mark.essential
def test_a_pin_that_has_confirmed_an_unknown_round_keeps_everything(scene: Scene) -> None:
    """The round may be a very old one, or that of another cluster."""
    pins.confirm(scene.bucket, 'backup', 'a backup', 5, ())
    scene.run()
    assert scene.has(LEFT) and scene.results[-1].pin == 'backup'


@pytest.mark.essential
@pytest.mark.parametrize('late', ['first', 'second'])
def test_a_pin_does_not_confirm_for_another(scene: Scene, late: str) -> None:
    for name in 'first', 'second':
        round = MARKING if name == late else SEALING
        pins.confirm(scene.bucket, name, 'a backup', scene.jobs[round].key, ())
    scene.run()
    assert scene.has(LEFT) and scene.results[-1].pin == late


@pytest.mark.essential
def test_a_pin_keeps_what_it_needed_in_an_earlier_round(scene: Scene) -> None:
    pins.confirm(scene.bucket, 'backup', 'a backup', scene.jobs[SEALING].key, [LEFT])
    scene.run(more_rounds=1)
    assert scene.has(LEFT) and scene.results[-1].pinned == 1


@pytest.mark.essential
def test_a_corrupt_pin_keeps_everything(scene: Scene) -> None:
    scene.store.write(pins.PINS + 'backup', b'corrupt')
    scene.run()
    assert scene.has(LEFT) and scene.results[-1].pin == 'backup'


@pytest.mark.essential
@pytest.mark.parametrize('part', ['head', 0])
def test_nothing_is_deleted_by_a_list_with_a_wrong_checksum(scene: Scene, part: str | int) -> None:
    key = lists.key_of(scene.jobs[SEALING].key, part)
    data = scene.bucket.get(key)
    scene.store.write(key, bytes(16) + data[16:])
    scene.run()
    assert scene.has(LEFT) and not scene.results[-1].failure


@pytest.mark.essential
def test_nothing_is_deleted_by_a_list_of_a_later_format(scene: Scene) -> None:
    key = lists.key_of(scene.jobs[SEALING].key, 'head')
    _, head = msgpack.unpackb(scene.bucket.get(key)[16:])
    data = msgpack.packb((lists.FORMAT + 1, head))
    scene.store.write(key, checksum(data) + data)
    scene.run()
    assert scene.has(LEFT) and not scene.results[-1].failure


def test_the_time_before_an_object_is_sealed_is_no_part_of_its_grace_period() -> None:
    with closing(Scene(SEALING, step=0)) as scene, closing(scene.sim):
        scene.run()
        scene.sim.run_for(3 * GRACE)
        assert not scene.sweep().failure
        assert scene.has(LEFT)
        scene.sweep()
        assert not scene.has(LEFT)


def test_an_upload_has_the_whole_grace_period(scene: Scene) -> None:
    began = end_the_grace_period_exactly(scene) - GRACE
    scene.store.uploads = [Unfinished(LEFT.key, 'old', began - 1),
                           Unfinished(LEFT.key, 'recent', began)]
    scene.run()
    assert [upload.id for upload in scene.store.uploads] == ['recent']


def test_the_marker_of_an_object_that_is_gone_is_removed(scene: Scene) -> None:
    scene.store.remove([LEFT.key])
    assert list(scene.bucket.list(LEFT.key))
    scene.run()
    assert not list(scene.bucket.list(LEFT.key))


def test_a_marker_does_not_stand_in_for_a_referenced_object(scene: Scene) -> None:
    used: list[Reference] = []
    scene.do(store_the_content(scene, used))
    scene.store.write(marker_key(used[0].key, 'copied'), b'')
    del scene.store.objects[used[0].key]
    scene.run()
    assert scene.results[-1].missing == 1


def test_each_batch_is_reported(scene: Scene) -> None:
    """The primary stops a worker that is silent."""
    scene.run()
    assert {'1 objects marked', '2 keys listed', '1 objects deleted'} <= set(scene.reports)
