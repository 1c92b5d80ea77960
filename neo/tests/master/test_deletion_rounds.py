"""When the primary begins, commits and stops a round of deletion, and what it reports."""
from typing import Any

import pytest

from neo.cluster.ids import utc
from neo.cluster.table.blob_settings import rounds_of
from neo.master.serving.buckets.blob_deletion import POLL, ROUNDS
from neo.protocol import packets
from neo.protocol.limits import SILENCE_TOLD
from neo.protocol.packets import (CollectProgress, CommitRound, PinStandby, SetBlobStore,
                                  SetDeletion, StopSweeping, Sweep)
from neo.protocol.types import (NOT_SWEPT, Bucket, BucketRound, ClusterState, ConfirmedRound,
                                PinnedStandby)

from .conversation import begin, finish, lock
from .timed import DAY, Timed

PERIOD = 1                      # seconds between two rounds
GRACE = ROUNDS * PERIOD
MOMENT = PERIOD / 8
FIRST = Bucket(b'1' * 8, 'media', 'first', '')
SECOND = Bucket(b'2' * 8, 'media', 'second', '')
STANDBY = PinnedStandby('standby', b's' * 16)
SUSPEND = SetDeletion(None, True, None)
LEAVE_THE_PREFIX = SetBlobStore(None, None, False)
UNRELATED_CHANGE = packets.SetPolicy('check-every', DAY)


class Site(Timed):
    """The first round is due after PERIOD."""

    def __init__(self) -> None:
        super().__init__()
        self.order(SetDeletion(GRACE, None, None))
        self.order(SetBlobStore(FIRST, None, False))
        self.delay(StopSweeping, self.admin)

    @property
    def settings(self) -> Any:
        return self.tables.newest.policies.blobs

    @property
    def status(self) -> Any:
        return self.serving.deletion.status()

    def start_worker(self) -> int:
        """Wait for the next `job`, and return how many whole seconds that took."""
        began = self.talk.now
        while not self.admin.hears(Sweep):
            assert self.talk.now < began + 20, 'no worker was started'
            self.run(MOMENT)
        self.job, self.request_id = self.admin.take(Sweep)
        return int(self.talk.now - began)

    def commit_round(self, has_twin: bool = False, forgets: bool = False) -> None:
        self.ask(self.client, CommitRound(self.job.key, has_twin, forgets))

    def refuses_to_commit(self, key: int) -> bool:
        return 'was stopped' in self.refusal(self.client, CommitRound(key, False, False))

    def end_round(self, **result: Any) -> None:
        self.admin.say(Sweep.Answer(NOT_SWEPT._replace(**result)), self.request_id)

    def run_round(self, **result: Any) -> int:
        """Return the seconds before it began."""
        pause = self.start_worker()
        self.end_round(**result)
        return pause

    def write_table(self, table: Any) -> None:
        self.tables.write(table)
        self.talk.act()

    def set_fenced(self, fenced: bool) -> None:
        self.write_table(self.table.with_site(self.table.site._replace(fenced=fenced)))

    def pack(self) -> None:
        self.write_table(self.table.to_be_packed(self.last).with_pack(self.last, 0))
        self.answer_all()

    def logged(self, text: str) -> int:
        return sum(text in line for line in self.talk.logged)


@pytest.fixture
def site() -> Site:
    return Site()


# -- the schedule ---------------------------------------------------------------------------------
def test_a_new_primary_begins_with_a_round(site: Site) -> None:
    site.order(SetDeletion(DAY, None, None))
    site.next_term()
    assert site.start_worker() <= POLL


@pytest.mark.parametrize('condemned, pauses', [(0, [1, 1, 2, 4]), (1, [1, 1, 1, 1])])
def test_the_pause_doubles_while_nothing_is_condemned(site: Site, condemned: int,
                                                      pauses: list[int]) -> None:
    assert [site.run_round(condemned=condemned) for _ in pauses] == pauses


@pytest.mark.parametrize('packs, condemned, pause', [(True, 0, PERIOD), (True, 1, GRACE),
                                                     (False, 0, GRACE)])
def test_a_pack_shortens_the_pause_of_an_idle_prefix(site: Site, packs: bool, condemned: int,
                                                     pause: int) -> None:
    site.start_worker()
    site.jump(GRACE)            # a slow round is followed by a long pause
    site.end_round(condemned=condemned)
    if packs:
        site.pack()
    else:
        site.order(UNRELATED_CHANGE)
    assert site.start_worker() == pause


@pytest.mark.parametrize('obstacle', ['pending table', 'shutdown', 'no admin node'])
def test_an_obstacle_keeps_a_round_from_beginning(site: Site, obstacle: str) -> None:
    generation = site.settings.generation
    if obstacle == 'pending table':
        site.delay(packets.WriteTable)
        site.admin.say(UNRELATED_CHANGE)
    elif obstacle == 'shutdown':
        site.admin.say(packets.SetClusterState(ClusterState.STOPPING))
    else:
        site.admin.leave()
    site.run(PERIOD + MOMENT)
    assert site.settings.generation == generation
    assert 'next round' not in site.status.text


# -- the wait for older transactions --------------------------------------------------------------
def test_the_worker_waits_until_its_generation_is_committed(site: Site) -> None:
    """A client that connects before that would still get the previous generation."""
    site.client.leave()
    site.delay(packets.WriteTable)
    site.run(PERIOD + POLL)
    assert not site.admin.hears(Sweep)
    site.withheld.clear()
    site.start_worker()


def test_the_worker_waits_for_a_parked_commit_of_an_earlier_generation(site: Site) -> None:
    earlier = site.table.key
    site.run(PERIOD)
    site.delay(packets.WriteTable)
    site.admin.say(UNRELATED_CHANGE)
    finish(site.client, begin(site.client), site.storages, oids=(0,), table=earlier)
    site.run(POLL)
    assert not site.admin.hears(Sweep)
    site.withheld.clear()
    site.start_worker()


def test_the_worker_waits_for_earlier_commits_but_not_for_later_ones(site: Site) -> None:
    site.delay(packets.Lock)
    finish(site.client, begin(site.client), site.storages, oids=(0,))
    site.run(PERIOD + MOMENT)
    assert not site.admin.hears(Sweep)
    finish(site.client, begin(site.client), site.storages, oids=(1,))
    for storage in site.storages:
        lock(storage)
    site.run(POLL)
    assert site.admin.hears(Sweep)


def test_an_open_transaction_is_awaited_forever_and_becomes_a_problem(site: Site) -> None:
    site.delay(packets.TableChanged, site.client)
    site.run(PERIOD + MOMENT)
    waiting = site.status.text
    assert 'for an open transaction of C1' in waiting
    assert not site.status.problem
    site.jump(3 * DAY)
    assert site.status.problem == waiting
    assert not site.admin.hears(Sweep)


def test_the_grace_period_does_not_pass_while_the_cluster_is_down(site: Site) -> None:
    site.run_round()
    before = site.job.time
    site.talk.now += 365 * DAY
    site.next_term()
    site.start_worker()
    assert site.job.time == pytest.approx(before, abs=60)


def test_a_round_waits_for_an_admin_node(site: Site) -> None:
    site.run(PERIOD)
    site.admin.leave()
    site.run(POLL)
    site.admin = site.talk.admin()
    assert site.start_worker() <= POLL


def test_a_silent_admin_node_gets_no_job(site: Site) -> None:
    other = site.talk.admin()
    site.delay(packets.TableChanged, site.client)
    site.delay(packets.Ping, site.admin)
    site.run(2 * SILENCE_TOLD)
    site.client.leave()
    site.run(POLL)
    assert other.hears(Sweep)


def test_new_settings_replace_a_waiting_round(site: Site) -> None:
    site.run(PERIOD)
    generation = site.settings.generation
    site.order(SUSPEND)
    site.start_worker()
    assert site.job.key != generation
    assert not site.admin.hears(StopSweeping)


# -- the commit -----------------------------------------------------------------------------------
def test_no_round_is_committed_before_its_worker_has_started(site: Site) -> None:
    assert site.refuses_to_commit(site.settings.generation)
    site.run(PERIOD)
    assert site.refuses_to_commit(site.settings.generation)


def test_only_the_running_round_is_committed_and_only_once(site: Site) -> None:
    site.run_round(failure='it was killed')
    previous = site.job.key
    site.start_worker()
    assert site.refuses_to_commit(previous)
    site.commit_round()
    assert site.refuses_to_commit(site.job.key)
    assert rounds_of(site.settings, FIRST.id) == (site.job.key,)


def test_a_pending_suspension_prevents_the_commit(site: Site) -> None:
    site.start_worker()
    site.admin.say(SUSPEND)
    assert site.refuses_to_commit(site.job.key)


def test_a_pending_fence_prevents_the_commit(site: Site) -> None:
    site.start_worker()
    site.set_fenced(True)
    assert site.refuses_to_commit(site.job.key)


def leave_one_copy(site: Site) -> None:
    site.write_table(site.table.outdated([(0, 'S2'), (0, 'S3')]))


@pytest.mark.parametrize('is_in_force', [False, True])
def test_a_round_is_not_committed_once_a_copy_is_left_alone(site: Site, is_in_force: bool) -> None:
    site.start_worker()
    for index in 1, 2:
        site.delay(packets.Fill, site.storages[index])
    leave_one_copy(site)
    if is_in_force:
        site.answer_all()
    assert site.refuses_to_commit(site.job.key)


def test_a_committed_round_ends_although_a_copy_is_left_alone(site: Site) -> None:
    site.start_worker()
    site.commit_round()
    leave_one_copy(site)
    site.answer_all()
    assert not site.admin.hears(StopSweeping)


def test_rounds_with_a_lone_copy_are_committed_and_are_no_stall(site: Site) -> None:
    for index in 1, 2:
        site.delay(packets.Fill, site.storages[index])
    leave_one_copy(site)
    site.answer_all()
    for _ in range(70):
        site.start_worker()
        site.commit_round()
        site.end_round(condemned=1)
    assert rounds_of(site.settings, FIRST.id)[0] == site.job.key
    assert 'deletion waits' in site.status.text and not site.status.problem


def test_the_current_prefix_cannot_be_forgotten(site: Site) -> None:
    site.start_worker()
    refusal = site.refusal(site.client, CommitRound(site.job.key, False, True))
    assert 'cannot be forgotten' in refusal


def test_standbys_and_a_suspension_are_forgotten_with_the_last_prefix(site: Site) -> None:
    site.ask(site.client, PinStandby(STANDBY, ()))
    site.order(SetBlobStore(SECOND, None, False))
    site.order(LEAVE_THE_PREFIX)
    site.order(SUSPEND)
    for _ in FIRST, SECOND:
        site.start_worker()
        site.commit_round()
        site.end_round()
    before = site.settings

    site.start_worker()
    site.commit_round(forgets=True)
    assert site.settings == before._replace(buckets=(SECOND,), rounds=before.rounds[1:],
                                            generation=site.job.key)
    site.end_round()

    site.start_worker()
    site.commit_round(forgets=True)
    assert not site.settings.standbys
    assert not site.settings.suspended
    assert site.status is None


def test_a_round_that_finds_a_clone_suspends_deletion_and_may_finish(site: Site) -> None:
    site.start_worker()
    site.commit_round(has_twin=True)
    assert 'another copy' in site.settings.suspended
    assert not site.admin.hears(StopSweeping)


@pytest.mark.parametrize('command, is_committed, stops', [
    (SetDeletion(DAY, None, None), False, True), (SetDeletion(DAY, None, None), True, False),
    (SUSPEND, True, True), (packets.ForgetBucket(FIRST, False, False), True, True)])
def test_after_the_commit_only_suspending_or_forgetting_stops_the_worker(
        site: Site, command: Any, is_committed: bool, stops: bool) -> None:
    site.order(LEAVE_THE_PREFIX)
    site.start_worker()
    if is_committed:
        site.commit_round()
    site.order(command)
    assert site.admin.hears(StopSweeping) == stops


def test_the_result_of_a_stopped_round_does_not_end_the_next(site: Site) -> None:
    site.start_worker()
    stopped = site.request_id
    site.order(SUSPEND)
    site.start_worker()
    site.admin.say(Sweep.Answer(NOT_SWEPT), stopped)
    site.commit_round()
    assert rounds_of(site.settings, FIRST.id) == (site.job.key,)


# -- standbys -------------------------------------------------------------------------------------
def test_a_confirmation_is_passed_once_to_the_round_of_its_prefix(site: Site) -> None:
    rounds = BucketRound(SECOND.id, 22, ()), BucketRound(FIRST.id, 11, ())
    site.order(SetBlobStore(SECOND, None, False))
    site.ask(site.client, PinStandby(STANDBY, ()))
    site.ask(site.client, PinStandby(STANDBY, rounds))
    site.ask(site.client, PinStandby(STANDBY, ()))      # a repetition withdraws nothing
    for round in 11, 22:
        site.run_round()
        assert site.job.confirmed == (ConfirmedRound(STANDBY.cluster_id, round),)
    site.run_round()
    assert not site.job.confirmed


def test_a_standby_without_a_pin_confirms_nothing(site: Site) -> None:
    site.serving.deletion.confirmed(STANDBY.cluster_id, (BucketRound(FIRST.id, 11, ()),))
    site.start_worker()
    assert not site.job.confirmed


# -- reports --------------------------------------------------------------------------------------
def test_the_status_shows_only_the_progress_of_the_running_round(site: Site) -> None:
    due = utc(site.talk.now + PERIOD)
    assert site.status.text == 'next round at ' + due
    site.start_worker()
    site.admin.say(CollectProgress(site.job.key + 1, 'another job', 0))
    site.talk.admin().say(CollectProgress(site.job.key, 'another node', 0))
    assert site.status.text == 'a round runs on A1 since ' + due
    site.admin.say(CollectProgress(site.job.key, 'listing', 0))
    assert site.status.text.endswith(': listing')


def test_missing_objects_are_still_reported_after_a_change_of_the_settings(site: Site) -> None:
    site.run_round(missing=1)
    site.order(SetDeletion(DAY, None, None))
    assert 'lacks 1 referenced object' in site.status.problem


def test_the_time_as_a_read_only_site_is_not_a_stall(site: Site) -> None:
    site.set_fenced(True)
    site.answer_all()
    site.jump(3 * DAY)
    site.set_fenced(False)
    site.answer_all()
    assert not site.status.problem


def test_a_repeated_failure_is_logged_once(site: Site) -> None:
    site.run_round(failure='access denied')
    site.run_round(failure='access denied')
    assert site.logged('has failed on A1: access denied') == 1


def test_only_a_round_that_deletes_is_logged(site: Site) -> None:
    site.run_round()
    assert not site.logged('were deleted')
    site.run_round(deleted=2)
    assert site.logged('2 unreferenced objects were deleted from s3://media/first')


def test_a_result_is_logged_even_if_its_prefix_is_forgotten(site: Site) -> None:
    site.order(LEAVE_THE_PREFIX)
    site.start_worker()
    site.commit_round(forgets=True)
    site.end_round(deleted=2)
    assert site.logged('were deleted from a previous bucket')


def test_a_copy_that_is_left_alone_for_the_second_time_stops_the_round_too(site: Site) -> None:
    leave_one_copy(site)
    site.answer_all()
    assert not site.table.has_lone_copy()       # the others have caught up
    site.start_worker()
    for index in 1, 2:
        site.delay(packets.Fill, site.storages[index])
    leave_one_copy(site)
    assert site.refuses_to_commit(site.job.key)
