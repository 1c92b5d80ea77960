"""When the primary starts and stops the workers that collect garbage and delete from buckets, and
what its successor knows of them."""
from math import inf
from typing import Any

import pytest

from neo.cluster.notes.declared import COLLECTION
from neo.cluster.table.collecting import nothing_removed
from neo.master.serving.buckets.blob_deletion import POLL
from neo.master.serving.history.collection_schedule import CHECKPOINTS, PATIENT_FAILURES
from neo.protocol import packets
from neo.protocol.packets import Collect, SetPolicy, StopCollecting, StopSweeping, Sweep
from neo.protocol.types import CHUNKS, NOT_SWEPT, Bucket, ErrorCode, Imported, Outcome

from .conversation import begin, finish
from .interruptions import SHORT_WAITS, other_site_takes_over
from .timed import DAY, Timed

LIMITS = SHORT_WAITS.collect


def refuse(site: Timed, kind: type) -> None:
    site.admin.say(packets.Error(ErrorCode.REFUSED, 'no worker'), site.admin.take(kind)[1])


def test_no_timer_is_set_without_work() -> None:
    assert inf not in Timed().talk.timers.values()


# -- collections ----------------------------------------------------------------------------------
def complete(site: Timed, spares: bool = False, has_chunks: bool = False) -> Any:
    """Answer the request for a collection, and return it."""
    job, request_id = site.admin.take(Collect)
    site.admin.say(Collect.Answer(nothing_removed(Outcome.DONE)._replace(
        tid=site.table.packed, candidates=job.key * spares, has_chunks=has_chunks)), request_id)
    return job


def packed() -> Timed:
    site = Timed()
    site.order(SetPolicy('keep-history', 0))
    site.run(1)
    complete(site)
    return site


def collecting() -> Timed:
    site = packed()
    site.order(SetPolicy('collect-every', DAY))
    assert site.admin.hears(Collect)
    return site


def test_a_collection_without_progress_is_stopped() -> None:
    site = collecting()
    site.run(5)
    site.admin.say(packets.CollectProgress(site.admin.take(Collect)[0].key, 'reading', 1))
    site.jump(LIMITS.silence - 1)
    assert not site.admin.hears(StopCollecting)
    site.run(1)
    assert site.admin.hears(StopCollecting)
    assert 'has made no progress' in site.serving.collecting.status().text


def test_failures_become_a_problem_until_the_settings_change() -> None:
    site = collecting()
    for _ in range(PATIENT_FAILURES):
        site.jump(100)
        assert not site.serving.collecting.status().problem
        refuse(site, Collect)
    assert 'keep failing' in site.serving.collecting.status().problem
    site.order(SetPolicy('collect-every', 2 * DAY))
    assert not site.serving.collecting.status().problem


def test_candidates_are_ripe_for_the_collection_that_waited_for_them() -> None:
    site = collecting()
    first = complete(site, spares=True)
    site.jump(LIMITS.grace / CHECKPOINTS)
    assert LIMITS.grace / CHECKPOINTS == site.talk.node.notes.first(COLLECTION).age
    site.jump(LIMITS.grace - LIMITS.grace / CHECKPOINTS)
    second = complete(site)
    assert second.are_ripe and second.candidates == first.key


@pytest.mark.parametrize('primary_changes', [False, True])
@pytest.mark.parametrize('age', [LIMITS.grace / 2, LIMITS.grace])
def test_new_candidates_do_not_inherit_the_age_of_older_ones(age: float,
                                                             primary_changes: bool) -> None:
    """A worker also makes a new list before the old one is ripe, if that one is lost."""
    site = collecting()
    complete(site, spares=True)
    site.order(SetPolicy('collect-every', 1000))
    site.jump(age)
    listing = complete(site, spares=True)
    if primary_changes:
        site.next_term()
        assert not complete(site).objects       # a new primary looks for blob chunks
    site.jump(LIMITS.grace - 1)
    early = complete(site)
    assert early.objects and early.candidates == listing.key
    assert not early.are_ripe


def test_a_due_collection_goes_before_overdue_chunks() -> None:
    site = collecting()
    complete(site)
    site.talk.now += DAY
    site.next_term()
    assert complete(site).objects


def test_the_next_primary_does_not_use_discarded_candidates() -> None:
    site = collecting()
    complete(site, spares=True)
    site.order(SetPolicy('collect-every', None))
    site.order(SetPolicy('collect-every', DAY))
    site.next_term()
    assert not complete(site).candidates


def test_the_next_primary_resumes_a_collection_once() -> None:
    site = collecting()
    site.admin.take(Collect)
    site.order(SetPolicy('collect-every', None))
    for resumes in True, False:
        site.next_term()
        assert complete(site).resumes == resumes


def test_chunks_are_collected_once_a_pack_has_passed_a_new_one() -> None:
    site = packed()
    site.write(oids=(0,))
    site.run(LIMITS.chunks)
    assert not site.admin.hears(Collect)
    site.write(oids=(CHUNKS,))
    site.run(3)
    assert site.admin.hears(Collect)


def test_any_transaction_of_an_import_may_have_replaced_a_blob() -> None:
    site = packed()
    tids = site.last + 1, site.last + 2
    site.write(imposed=tuple(Imported(tid, (0,)) for tid in tids))
    site.write()
    for tid in tids:
        site.snapshots[site.client] = tid
        while not site.admin.hears(Collect) and site.talk.now < site.began + 100:
            site.run(1)
        assert site.table.packed == tid
        complete(site, has_chunks=True)


# -- rounds of deletion ---------------------------------------------------------------------------
def beginning_a_round() -> Timed:
    site = Timed()
    site.order(packets.SetDeletion(7, None, None))
    site.order(packets.SetBlobStore(Bucket(bytes(8), 'media', 'main', ''), None, False))
    site.delay(StopSweeping, site.admin)
    site.run(1)
    assert not site.admin.hears(Sweep)
    return site


def sweeping() -> Timed:
    site = beginning_a_round()
    site.run(1)
    assert site.admin.hears(Sweep)
    return site


def test_a_round_does_not_wait_for_a_parked_commit_of_its_own_generation() -> None:
    site = beginning_a_round()
    site.delay(packets.WriteTable)
    site.admin.say(SetPolicy('check-every', DAY))
    finish(site.client, begin(site.client), site.storages, oids=(0,))
    site.run(POLL)
    assert site.admin.hears(Sweep)


def test_a_round_without_progress_is_stopped() -> None:
    site = sweeping()
    site.admin.say(packets.CollectProgress(site.admin.take(Sweep)[0].key, 'listing', 1))
    site.jump(LIMITS.silence - .5)
    assert not site.admin.hears(StopSweeping)
    site.run(.5)
    assert site.admin.hears(StopSweeping)
    assert 'has made no progress' in site.serving.deletion.status().text


@pytest.mark.parametrize('is_lost', [False, True])
def test_another_admin_node_repeats_a_failed_round(is_lost: bool) -> None:
    site = sweeping()
    other = site.talk.admin()
    if is_lost:
        site.admin.leave()
    else:
        refuse(site, Sweep)
    site.run(2)
    assert other.hears(Sweep)


def test_rounds_that_do_not_run_are_a_problem() -> None:
    site = sweeping()
    site.admin.leave()
    site.jump(2 * DAY)
    assert not site.serving.deletion.status().problem
    site.jump(60)
    assert 'no round has ended for 48 h' in site.serving.deletion.status().problem


@pytest.mark.parametrize('fields, said', [
    ({}, ''), ({'condemned': 2, 'deleted': 1}, ''), ({'condemned': 2, 'pinned': 2}, ''),
    ({'condemned': 2, 'pinned': 1}, 'no unreferenced object was deleted'),
    ({'condemned': 2, 'pinned': 2, 'blocked': 9}, 'no unreferenced object'),    # a nameless pin
    ({'owner': 'cluster lyon'}, 'it belongs to cluster lyon')])
def test_rounds_that_achieve_nothing_are_a_problem(fields: dict[str, Any], said: str) -> None:
    site = sweeping()
    for number in range(20):
        assert number > 10 or not site.serving.deletion.status().problem
        site.admin.reply(Sweep, NOT_SWEPT._replace(**fields))
        site.jump(600)
        site.run(1)
    problem = site.serving.deletion.status().problem
    assert said in problem and bool(said) == bool(problem)
    site.order(packets.SetDeletion(8, None, None))
    assert not site.serving.deletion.status().problem


def test_a_bucket_that_refuses_every_admin_node_is_a_problem() -> None:
    site = sweeping()
    for admin in site.admin, site.talk.admin():
        site.run(2)
        assert not site.serving.deletion.status().problem
        admin.reply(Sweep, NOT_SWEPT._replace(failure='access denied', is_refusal=True))
    assert site.serving.deletion.status().problem


@pytest.mark.parametrize('reason', ['settings', 'read-only', 'term'])
def test_the_worker_of_a_round_is_asked_to_stop(reason: str) -> None:
    site = sweeping()
    if reason == 'settings':
        site.order(packets.SetDeletion(None, True, None))
    elif reason == 'read-only':
        next(other_site_takes_over(site))
        site.answer_all()
    else:
        site.next_term()
    assert reason in site.admin.take(StopSweeping)[0].reason
