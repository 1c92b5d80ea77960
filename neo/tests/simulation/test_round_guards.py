"""What keeps a round of deletion from marking, deleting or forgetting too much."""
from collections.abc import Iterator
from contextlib import closing
from itertools import count
from typing import Any

import pytest

from neo.bucket.names import BLOBS, CONDEMNED, Reference
from neo.bucket.prefix import Unfinished
from neo.client.blobs.record import wrap_reference
from neo.client.core.primary_requests import Question
from neo.client.exception import BucketUnavailable
from neo.cluster.table.blob_settings import pin_of
from neo.jobs.bucket_deletion import lists, ownership, pins
from neo.protocol.packets import (PinStandby, ReportTakeover, SetBlobStore, SetDeletion, Sweep,
                                  Truncate)
from neo.protocol.types import NOT_SWEPT, Claim, PinnedStandby, Site
from neo.simulation.blobs import RESUME, SimulatedSweeper
from neo.simulation.bucket import BUCKET
from neo.simulation.collecting import Calls
from neo.simulation.inventory import Thread, record_of
from neo.simulation.turns import Wait, in_turns

from .clusters import content, plant
from .deletion_scene import (ANNOUNCE, COMMIT, CONTENT, DELETING, GRACE, LEFT, MARKING, OTHER,
                             SEALING, Scene)

NEW = LEFT._replace(generation=2)       # no round has seen it yet
SUSPEND = SetDeletion(None, True, None)
LEAVE_THE_PREFIX = SetBlobStore(None, None, False)
STANDBY = PinnedStandby(OTHER.cluster, OTHER.cluster_id)


@pytest.fixture
def scene() -> Iterator[Scene]:
    """The round that would delete LEFT is about to begin."""
    with closing(Scene(step=0)) as scene, closing(scene.sim):
        scene.run()
        yield scene
    assert not scene.sim.world.violations


def markers(scene: Scene, reference: Reference) -> list[str]:
    return scene.keys(reference.key + CONDEMNED)


def ask_the_primary(scene: Scene, request: Any) -> None:
    def ask() -> Thread:
        yield scene.sim.applications['C1'].client.attempt(Question(request))
    scene.do(ask())


def refer_to(scene: Scene, reference: Reference) -> None:
    def commit() -> Thread:
        client = scene.sim.applications['C1'].client
        data = wrap_reference(record_of(1, 0, b'pickle'), len(CONTENT), reference).data
        transaction = yield client.begin()
        yield client.store(transaction, record_of(1, 0, data))
        yield client.vote(transaction, (' ', b'', b'', b''))
        yield client.finish(transaction)
    scene.do(commit())


def report_a_takeover(scene: Scene) -> Thread:
    client = scene.sim.applications['C1'].client
    site = Site(1, b'p' * 16, False, int(client.now))
    client.send(client.primary, ReportTakeover(Claim(*STANDBY, scene.owner.cluster_id, site)))
    while not client.table.read_only:
        yield .01


def time_out() -> None:
    raise BucketUnavailable


def announce_an_unknown_round(scene: Scene, cluster_id: bytes) -> None:
    timeline = scene.sim.primary().tables.history
    scene.store.write(pins.Round(5, 0, cluster_id, timeline).key, b'')


def test_a_round_leaves_only_its_own_list_and_announcement(scene: Scene) -> None:
    result = scene.sweep()
    id = scene.jobs[DELETING].key
    assert result == NOT_SWEPT._replace(deleted=1, deleted_bytes=len(CONTENT))
    assert not scene.keys(BLOBS)
    assert scene.keys(lists.LISTS) == scene.keys(lists.key_of(id))
    assert [round.id for round in pins.rounds(scene.bucket)] == [id]


@pytest.mark.essential
def test_a_sealed_object_that_is_referenced_after_all_only_loses_its_marker(scene: Scene) -> None:
    refer_to(scene, LEFT)
    scene.sweep()
    assert scene.keys(BLOBS) == [LEFT.key]


def test_the_worker_reads_the_references_of_every_copy() -> None:
    """One copy may have lost a revision without noticing."""
    def scan(wait: Wait) -> list[Reference]:
        calls = Calls(scene.sim.applications['C1'], wait)
        return list(SimulatedSweeper(calls, scene.bucket, scene.jobs[-1]).references())
    with closing(Scene(step=0, storages=2, replicas=1)) as scene, closing(scene.sim):
        scene.run()
        refer_to(scene, LEFT)
        outcome = scene.sim.do('C1', in_turns(scan))
        scene.sim.wait(outcome)
    assert outcome.result == [LEFT, LEFT]


def lose_the_reference_on_s1(scene: Scene) -> None:
    refer_to(scene, LEFT)
    scene.sim.run_for(.5)
    record, = content(scene.sim, 'S1')
    plant(scene.sim, 'S1', record.oid, record.tid, partitions=1)


def test_a_lone_copy_that_lacks_a_record_deletes_nothing_until_the_other_is_back() -> None:
    with closing(Scene(MARKING, step=0, storages=2, replicas=1)) as scene, closing(scene.sim):
        scene.run()
        lose_the_reference_on_s1(scene)
        scene.store.write(NEW.key, CONTENT)
        scene.sim.kill('S2')
        for _ in range(5):
            assert not scene.sweep().failure
            scene.sim.run_for(GRACE)
        assert scene.keys(BLOBS) == [LEFT.key, NEW.key]
        status = scene.sim.primary().serving.deletion.status()
        assert 'deletion waits while a partition has only one readable copy' in str(status)
        scene.sim.restart('S2')
        for _ in range(5):
            scene.sim.run_for(GRACE)
            scene.sweep()
        assert scene.keys(BLOBS) == [LEFT.key]


@pytest.mark.release
def test_a_copy_that_is_lost_after_the_start_of_a_round_costs_no_blob() -> None:
    for step in count():
        with closing(Scene(step=step, storages=2, replicas=1)) as scene, closing(scene.sim):
            scene.run()
            if 'delete lists' in scene.breakpoint.steps[:-1]:       # the scan has begun
                return
            lose_the_reference_on_s1(scene)
            scene.sim.kill('S2')
            scene.sim.run_for(.5)
            scene.sweep()
            assert scene.has(LEFT), scene.breakpoint.steps


@pytest.mark.parametrize('storages, replicas', [(3, 2), (1, 0)])
def test_deletion_needs_two_readable_copies_only_where_there_are_several(storages: int,
                                                                         replicas: int) -> None:
    scene = Scene(step=0, storages=storages, replicas=replicas)
    with closing(scene), closing(scene.sim):
        scene.run()
        if replicas:
            scene.sim.kill('S3')
            scene.sim.run_for(.5)
        scene.sweep()
        assert not scene.has(LEFT)


def test_a_lone_copy_does_not_give_up_the_pin_in_a_foreign_prefix() -> None:
    with closing(Scene(step=0, storages=2, replicas=1)) as scene, closing(scene.sim):
        scene.run()
        lose_the_reference_on_s1(scene)
        scene.sim.kill('S2')
        ownership.take_over(scene.bucket, OTHER)
        scene.operator.ask(LEAVE_THE_PREFIX)
        assert not scene.sweep().failure
        assert pins.read(scene.bucket, pin_of(scene.owner.cluster_id))


def test_the_announced_tid_covers_commits_during_the_scan(scene: Scene) -> None:
    """An undo may refer to a sealed object, and a pack may hide that from the scan.  A backup must
    have that transaction before it confirms the round."""
    scene.sweep()
    end_of_scan = scene.breakpoint.steps.index('list blobs') - 1
    with closing(Scene(step=end_of_scan)) as replay, closing(replay.sim):
        replay.run()
        refer_to(replay, NEW)
        committed = replay.sim.primary().serving.transactions.last_told
        replay.sweep()
        announced, = pins.rounds(replay.bucket)
    assert announced.tid == committed


def test_a_reference_to_another_prefix_keeps_nothing(scene: Scene) -> None:
    refer_to(scene, LEFT._replace(bucket=b'bucket02'))
    scene.sweep()
    assert not scene.has(LEFT)


def test_foreign_keys_and_those_of_open_transactions_are_left_alone(scene: Scene) -> None:
    uncommitted = LEFT._replace(generation=scene.settings.generation)
    keys = [uncommitted.key, BLOBS + 'notes.txt']
    for key in keys:
        scene.store.write(key, CONTENT)
        scene.store.uploads.append(Unfinished(key, 'upload', 0))
    scene.sweep()
    assert scene.keys(BLOBS) == keys
    assert [upload.key for upload in scene.store.uploads] == keys


def test_an_upload_of_an_earlier_generation_is_aborted_if_its_age_is_unknown(scene: Scene) -> None:
    scene.store.uploads.append(Unfinished(NEW.key, 'upload', None))
    scene.sweep()
    assert not scene.store.uploads


@pytest.mark.essential
def test_a_suspended_round_neither_marks_nor_deletes_nor_aborts(scene: Scene) -> None:
    scene.operator.ask(SUSPEND)
    scene.store.write(NEW.key, CONTENT)
    scene.store.uploads.append(Unfinished(NEW.key, 'upload', 0))
    keys = scene.keys(BLOBS)
    assert not scene.sweep().failure
    assert scene.keys(BLOBS) == keys
    assert scene.store.uploads


def test_a_suspended_round_blames_no_pin(scene: Scene) -> None:
    pins.create(scene.bucket, 'backup', 'a backup')
    scene.operator.ask(SUSPEND)
    assert not scene.sweep().pin


def test_a_worker_that_may_not_delete_does_not_commit(scene: Scene) -> None:
    scene.store.denies = 'delete'
    assert scene.sweep().is_refusal
    assert COMMIT not in scene.breakpoint.steps


def test_an_error_without_a_message_is_still_a_failure(scene: Scene) -> None:
    scene.before['list blobs'] = time_out
    assert scene.sweep().failure == 'BucketUnavailable'


@pytest.mark.parametrize('change', ['bucket', 'generation', 'takeover'])
def test_a_worker_with_an_outdated_job_leaves_the_bucket_alone(scene: Scene, change: str) -> None:
    job = scene.jobs[DELETING]
    if change == 'bucket':
        job = Sweep(job.key, b'bucket02', job.time, ())
    elif change == 'generation':
        job = scene.jobs[SEALING]
    else:
        scene.do(report_a_takeover(scene))

    def work(wait: Wait) -> str:
        calls = Calls(scene.sim.applications['C1'], wait)
        return SimulatedSweeper(calls, scene.bucket, job).carry_out().failure
    objects = dict(scene.store.objects)
    outcome = scene.sim.do('C1', in_turns(work))
    scene.sim.wait(outcome)
    assert outcome.result == 'the settings of the cluster have changed'
    assert scene.store.objects == objects


# -- markers --------------------------------------------------------------------------------------
@pytest.mark.essential
def test_an_object_that_has_lost_its_marker_is_marked_again_and_kept(scene: Scene) -> None:
    """A transaction may have begun to use it.  Another marker says nothing about that."""
    scene.store.remove(markers(scene, LEFT))
    scene.store.write(LEFT.key + CONDEMNED + '.other', b'')
    scene.sweep()
    assert scene.has(LEFT)
    assert len(markers(scene, LEFT)) == 2


def test_the_markers_of_a_failed_attempt_are_reused_or_removed(scene: Scene) -> None:
    """The attempt misses the previous list, so it also marks LEFT a second time."""
    head = lists.key_of(scene.jobs[SEALING].key, 'head')
    hidden = scene.store.objects.pop(head)
    scene.store.write(NEW.key, CONTENT)
    scene.before['put lists'] = time_out
    scene.sweep()
    assert len(markers(scene, LEFT)) == 2
    scene.store.objects[head] = hidden
    scene.sweep()
    assert not scene.keys(LEFT.key)
    assert len(markers(scene, NEW)) == 1


def test_a_marker_stays_if_the_store_ignores_the_deletion(scene: Scene) -> None:
    scene.store.undeletable.add(LEFT.key)
    assert 'but still has it' in scene.sweep().failure
    assert markers(scene, LEFT)


def test_the_marker_of_a_retried_deletion_outlasts_all_records_of_rounds(scene: Scene) -> None:
    scene.store.loses_answer = lambda keys: LEFT.key in keys
    scene.sweep()
    scene.operator.ask(LEAVE_THE_PREFIX)
    scene.sweep()
    assert not scene.settings.rounds
    scene.operator.ask(SetBlobStore(BUCKET, 0, False))
    scene.sweep()
    assert markers(scene, LEFT)


# -- other clusters -------------------------------------------------------------------------------
def test_a_round_is_not_committed_without_an_owner(scene: Scene) -> None:
    scene.before['put lists'] = lambda: scene.store.remove([ownership.OWNER])
    assert scene.sweep().failure
    assert COMMIT not in scene.breakpoint.steps


def test_a_committed_round_deletes_nothing_under_another_owner(scene: Scene) -> None:
    scene.before[ANNOUNCE] = lambda: ownership.take_over(scene.bucket, OTHER)
    assert 'has taken the prefix over' in scene.sweep().failure
    assert scene.has(LEFT)


def test_nothing_is_deleted_by_the_list_of_another_cluster(scene: Scene) -> None:
    head = lists.read_head(scene.bucket, scene.jobs[SEALING].key)
    assert head is not None
    entries = lists.read_entries(scene.bucket, head)
    lists.write(scene.bucket, head._replace(cluster_id=OTHER.cluster_id), entries)
    scene.sweep()
    assert scene.has(LEFT)


def test_a_previous_owner_is_not_taken_for_a_clone(scene: Scene) -> None:
    announce_an_unknown_round(scene, OTHER.cluster_id)
    scene.sweep()
    assert not scene.has(LEFT)


def test_a_clone_gets_a_pin_and_suspends_deletion_at_once(scene: Scene) -> None:
    announce_an_unknown_round(scene, scene.owner.cluster_id)
    keys = scene.keys(BLOBS)
    scene.sweep()
    assert scene.keys(BLOBS) == keys
    assert pins.read(scene.bucket, pin_of(scene.owner.cluster_id) + '-twin')
    assert 'another copy' in scene.settings.suspended


def test_a_clone_that_commits_at_the_same_time_prevents_deletion(scene: Scene) -> None:
    scene.before[ANNOUNCE] = lambda: announce_an_unknown_round(scene, scene.owner.cluster_id)
    assert 'another copy' in scene.sweep().failure
    assert scene.has(LEFT)


def test_a_round_with_nothing_to_delete_leaves_a_new_clone_to_the_next(scene: Scene) -> None:
    scene.store.remove([LEFT.key])
    scene.before[ANNOUNCE] = lambda: announce_an_unknown_round(scene, scene.owner.cluster_id)
    assert not scene.sweep().failure
    scene.sweep()
    assert 'another copy' in scene.settings.suspended


def test_an_unknown_round_of_a_previous_timeline_only_voids_the_list(scene: Scene) -> None:
    announce_an_unknown_round(scene, scene.owner.cluster_id)
    refer_to(scene, NEW)
    scene.operator.ask(Truncate(0))
    scene.operator.ask(RESUME)
    assert not scene.sweep().failure
    assert scene.has(LEFT)
    assert not scene.settings.suspended


@pytest.mark.parametrize('is_announced', [False, True])
def test_a_standby_can_only_confirm_an_announced_round(scene: Scene, is_announced: bool) -> None:
    ask_the_primary(scene, PinStandby(STANDBY, ()))
    if not is_announced:
        scene.before[ANNOUNCE] = time_out
    scene.sweep()
    assert scene.has(LEFT)
    ask_the_primary(scene, PinStandby(STANDBY, scene.settings.rounds))
    scene.sweep()
    assert scene.has(LEFT) != is_announced


# -- previous prefixes ----------------------------------------------------------------------------
def test_a_previous_prefix_is_forgotten_by_the_round_that_finds_it_empty(scene: Scene) -> None:
    scene.operator.ask(LEAVE_THE_PREFIX)
    assert scene.sweep().deleted
    assert scene.settings.buckets
    scene.sweep()
    assert not scene.settings.buckets
    assert scene.keys('') == [ownership.OWNER, pins.PINS + pin_of(scene.owner.cluster_id)]


@pytest.mark.parametrize('is_foreign, reason', [
    (False, 'reference'), (False, 'suspension'),
    (True, 'reference'), (True, 'suspension'), (True, 'standby'), (True, 'current')])
def test_an_empty_prefix_is_kept_while_it_may_be_needed(scene: Scene, is_foreign: bool,
                                                        reason: str) -> None:
    scene.store.remove([LEFT.key])
    if is_foreign:
        ownership.take_over(scene.bucket, OTHER)
    if reason == 'reference':
        refer_to(scene, LEFT)
    elif reason == 'suspension':
        scene.operator.ask(SUSPEND)
    elif reason == 'standby':
        ask_the_primary(scene, PinStandby(STANDBY, ()))
    if reason != 'current':
        scene.operator.ask(LEAVE_THE_PREFIX)
    assert not scene.sweep().failure
    assert scene.settings.buckets
    assert pins.read(scene.bucket, pin_of(scene.owner.cluster_id))


def test_a_promoted_cluster_does_not_keep_a_prefix_as_its_own_standby(scene: Scene) -> None:
    """It has inherited the list of standbys from its upstream."""
    itself = PinnedStandby(scene.owner.cluster, scene.owner.cluster_id)
    ask_the_primary(scene, PinStandby(itself, ()))
    ownership.take_over(scene.bucket, OTHER)
    scene.operator.ask(LEAVE_THE_PREFIX)
    scene.sweep()
    assert not scene.settings.buckets
