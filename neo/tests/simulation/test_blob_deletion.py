"""When objects in a bucket are deleted, and when they must not be."""
from collections.abc import Iterator
from contextlib import closing
from hashlib import sha256
from typing import Any

import pytest

from neo.bucket.names import BLOBS, CONDEMNED, Reference
from neo.bucket.prefix import Unfinished
from neo.client.core.primary_requests import Question
from neo.cluster.table.blob_settings import is_forgotten, pin_of, rounds_of
from neo.jobs.bucket_deletion import ownership, pins
from neo.protocol.packets import (AdoptFacts, ForceStart, ForgetBucket, SetBlobStore, SetDeletion,
                                  Truncate)
from neo.protocol.types import MAX_TID
from neo.simulation.blobs import RESUME, BlobSites, owner_of, run_blobs
from neo.simulation.bucket import BUCKET, SimulatedClient
from neo.simulation.inventory import Thread, record_of
from neo.simulation.switchovers import SWITCHOVER, TAKEOVER, table_of
from neo.simulation.two_sites import START, STOP, Site

from ..advice import advised
from ..advice.following import Simulated
from .clusters import poll

GRACE = 7


class Scene(BlobSites):
    """Two idle sites.  Only `start_standby` connects them."""

    def __init__(self) -> None:
        super().__init__(1, grace=GRACE, storages=1, replicas=0, masters=1, stateful=[])
        self.bucket = SimulatedClient(self.store)
        for site in self.a, self.b:
            site.verify = site.commit = lambda: iter([60])      # type: ignore
        self.run_for(1)
        for host in *self.a.hosts, *self.b.hosts:       # their polls would be most of the events
            host.kill()

    def start_standby(self) -> None:
        self.heal()
        self.b.order(START)
        assert self.run_for(5, lambda: table_of(self.a).policies.blobs.standbys)

    def leftover(self, content: bytes = b'left') -> Reference:
        reference = Reference(BUCKET.id, sha256(content).digest(),
                              table_of(self.serving).policies.blobs.generation)
        self.store.write(reference.key, content)
        return reference

    def transaction(self, content: bytes, seconds: float = 0) -> Any:
        def commit(client: Any) -> Thread:
            oid, transaction = (yield client.new_oid()), (yield client.begin())
            data = yield from self.upload(client, transaction, content)
            yield seconds
            yield client.store(transaction, record_of(oid + 1, 0, data))
            yield client.vote(transaction, (' ', b'', b'', b''))
            return (yield client.finish(transaction))
        return self.serving.do(commit(self.serving.client))

    def status(self, site: Site | None = None) -> Any:
        primary = (site or self.serving).sim.primary()
        return primary and primary.serving.deletion.status()

    def goes(self, reference: Reference, seconds: float = 4 * GRACE) -> bool:
        return bool(self.run_for(seconds, lambda: reference.key not in self.store.objects))

    def has_problem(self, text: str, seconds: float = 6 * GRACE) -> bool:
        return poll(self.a.sim, seconds, lambda: text in self.problem(), interval=.1)

    def problem(self) -> str:
        status = self.status()
        return str(status.problem) if status else ''


@pytest.fixture
def scene() -> Iterator[Scene]:
    scene = Scene()
    with closing(scene), closing(scene.a.sim), closing(scene.b.sim):
        yield scene
    assert not scene.a.world.violations and not scene.b.world.violations


def test_leftovers_go_after_the_grace_period_despite_a_restart_and_a_wrong_clock(scene: Scene):
    scene.a.sim.wait(scene.transaction(b'kept'))
    kept, left = scene.keys(), scene.leftover()
    scene.store.uploads.append(Unfinished(left.key, 'upload', scene.a.world.now))
    scene.store.write(BLOBS + 'notes.txt', b'not ours')
    scene.run_for(GRACE / 2)
    scene.store.skew = 10 * GRACE
    scene.a.sim.kill('M1a')
    scene.a.sim.restart()
    assert not scene.goes(left, GRACE / 2) and scene.goes(left)
    scene.run_for(.3)
    assert {key for key in scene.store.objects if key.startswith(BLOBS)} == {
        *kept, BLOBS + 'notes.txt'}
    assert not scene.store.uploads and not scene.status().problem
    assert '1 object (4 bytes), of which 0 are condemned' in scene.status().text
    assert len({key.split('/')[1] for key in scene.store.objects if key.startswith('lists/')}) == 1
    del scene.store.objects[kept.pop()]
    assert scene.has_problem('lacks 1 referenced object:')
    assert scene.run_for(3, lambda: scene.a.world.violations)       # the oracle notices too
    scene.a.world.violations.clear()


def test_a_long_transaction_delays_the_round_and_keeps_the_object_that_it_reuses(scene: Scene):
    left = scene.leftover()
    outcome = scene.transaction(b'left', 3 * GRACE)
    scene.run_for(2 * GRACE)
    assert 'for an open transaction of C' in scene.status().text
    assert not scene.goes(left, 3 * GRACE)
    assert outcome.result and scene.keys() == {left.key}


def test_a_condemned_object_is_not_reused(scene: Scene):
    left = scene.leftover()
    assert scene.run_for(GRACE, lambda: '1 are condemned' in scene.status().text)
    scene.a.sim.wait(scene.transaction(b'left'))
    assert scene.goes(left) and len(scene.keys()) == 1


def test_a_backup_blocks_until_it_confirms_and_keeps_what_it_needs(scene: Scene):
    pins.create(scene.bucket, 'backup-1', 'a backup')
    needed, left = scene.leftover(b'needed'), scene.leftover()
    assert scene.has_problem('pin backup-1 (a backup) has blocked deletion')
    assert len(scene.keys()) == 2
    pins.confirm(scene.bucket, 'backup-1', 'a backup', pins.due(scene.bucket, 'backup-1', 0) or 0,
                 [needed])
    assert scene.goes(left) and not scene.goes(needed, 3)
    assert '1 only kept for pins' in scene.status().text and not scene.status().problem


@pytest.mark.long
def test_a_trial_promotion_blocks_until_it_is_unpinned(scene: Scene):
    scene.start_standby()
    assert scene.goes(scene.leftover())
    scene.b.order(STOP)
    left, pin = scene.leftover(), pin_of(owner_of(scene.b).cluster_id)
    assert scene.has_problem('neoctl retire ' + pin) and scene.keys() == {left.key}
    assert 'so this cluster deletes nothing' in scene.status(scene.b).text
    pins.confirm(scene.bucket, pin, 'seeded again', 0, ())
    scene.run_for(3)
    assert pins.read(scene.bucket, pin) == pins.Pin(pin, 'seeded again')
    scene.b.sim.kill('M1b')
    assert 'no longer pinned' in scene.a.order(SetDeletion(None, None, pin))
    pins.remove(scene.bucket, pin)
    assert scene.goes(left)


@pytest.mark.parametrize('command', [SWITCHOVER, TAKEOVER])
def test_the_prefix_passes_to_the_active_site(scene: Scene, command: Any):
    scene.start_standby()
    scene.run_for(3)
    scene.b.order(command)
    scene.swap()
    assert scene.run_for(10, lambda: table_of(scene.b) and (
        ownership.read(scene.bucket) == owner_of(scene.b)))
    left = scene.leftover()
    if command is TAKEOVER:
        assert not scene.goes(left, 2 * GRACE) and 'since a takeover' in scene.status().problem
        Simulated(scene.b.sim)(*advised(scene.status().problem, 'since %s, until `neoctl resume`'))
    assert scene.goes(left)
    assert scene.status(scene.a).text == 'only the active site deletes'


def forget(scene: Scene) -> None:
    scene.a.order(SetBlobStore(None, None, False))
    scene.a.order(ForgetBucket(BUCKET, False, False))


def test_a_forgotten_prefix_is_left_alone_by_every_later_primary(scene: Scene):
    scene.start_standby()
    scene.a.sim.wait(scene.transaction(b'truncated'))
    scene.store.refuses = True
    assert scene.has_problem('nothing is deleted')
    forget(scene)
    assert scene.status() is None
    scene.store.refuses, before = False, dict(scene.store.objects)
    scene.run_for(3)
    assert 'read-only' in str(scene.b.ask(ForgetBucket(BUCKET, True, False))[1])
    scene.b.order(SWITCHOVER)
    scene.swap()
    scene.b.order(Truncate(0))
    scene.b.order(RESUME)
    scene.run_for(2 * GRACE)
    assert is_forgotten(table_of(scene.b).policies.blobs, BUCKET.id)
    assert scene.store.objects == before and scene.status() is None


@pytest.mark.parametrize('undo', [ForgetBucket(BUCKET, True, False),
                                  SetBlobStore(BUCKET, 0, False)])
def test_pins_confirm_again_after_a_prefix_has_come_back(scene: Scene, undo: Any):
    pins.create(scene.bucket, 'backup-1', 'a backup')
    left = scene.leftover()

    def confirm() -> None:
        round = pins.due(scene.bucket, 'backup-1', 0)
        pins.confirm(scene.bucket, 'backup-1', 'a backup', round or 0, [])
    assert scene.has_problem('pin backup-1')
    forget(scene)
    confirm()
    assert not scene.goes(left, GRACE)
    assert 'deletion is suspended' in scene.a.order(undo)
    assert table_of(scene.a).policies.blobs.suspended
    scene.a.order(RESUME)
    assert scene.has_problem('pin backup-1') and scene.keys() == {left.key}
    confirm()
    assert scene.goes(left)


def test_a_truncation_suspends_deletion(scene: Scene):
    scene.a.sim.wait(scene.transaction(b'removed'))
    scene.a.order(Truncate(0))
    scene.run_for(2 * GRACE)
    assert 'since a truncation' in scene.status().problem
    assert len([key for key in scene.store.objects if key.startswith(BLOBS)]) == 1
    scene.a.order(RESUME)
    assert scene.run_for(4 * GRACE, lambda: not scene.keys())


@pytest.mark.long
def test_a_round_of_a_clone_suspends_deletion_and_blocks_the_clone(scene: Scene):
    left, primary = scene.leftover(), scene.a.sim.primary()
    scene.bucket.put(pins.Round(5, 0, primary.cluster.id, primary.tables.history).key, b'')
    assert scene.has_problem('another copy of this cluster')
    scene.a.order(RESUME)
    assert scene.has_problem('-twin') and scene.keys() == {left.key}


def test_a_previous_prefix_is_forgotten_once_it_is_empty(scene: Scene):
    left = scene.leftover()
    scene.a.order(SetBlobStore(None, None, False))
    assert scene.goes(left)
    assert scene.run_for(GRACE, lambda: not table_of(scene.a).policies.blobs.buckets)
    scene.run_for(1)
    assert scene.status() is None
    assert sorted(key.partition('/')[0] for key in scene.store.objects) == ['owner', 'pins']


@pytest.mark.parametrize('crashes', [False, True])
def test_markers_stay_if_a_request_to_delete_may_still_arrive(scene: Scene, crashes: bool):
    left, world = scene.leftover(), scene.a.world

    def loses_answer(keys: list[str]) -> bool:
        if crashes and left.key in keys:
            world.scheduler.after(0, world.kill, scene.sweepers[scene.a].name)
        return not crashes and left.key in keys
    scene.store.loses_answer = loses_answer
    assert scene.goes(left)
    scene.run_for(3)
    scene.store.write(left.key, b'left')        # a late PUT
    scene.a.sim.wait(scene.transaction(b'left'))
    assert len(scene.keys()) == 2


def test_listings_need_not_be_sorted(scene: Scene):
    scene.store.order = lambda key: '%03d%s' % (999 - len(key), key)
    scene.a.sim.wait(scene.transaction(b'kept'))
    kept = scene.keys()
    assert all(map(scene.goes, [scene.leftover(b'%d' % number) for number in range(4)]))
    scene.run_for(.3)
    assert {listed.key for listed in scene.bucket.list(BLOBS)} == kept


def test_what_a_copy_tool_leaves_is_not_a_pin(scene: Scene):
    for name in '', '.bzEmpty':
        scene.store.write(pins.PINS + name, b'')
    assert scene.goes(scene.leftover())


@pytest.mark.release
@pytest.mark.parametrize('cause', ['ignored deletions', 'lost markers', 'lost lists',
                                   'stopped clock'])
def test_deletion_without_progress_is_a_problem_despite_restarts(scene: Scene, cause: str):
    store, left = scene.store, scene.leftover()

    def disturb() -> None:
        for key in [*store.objects]:
            if {'lost markers': CONDEMNED in key, 'lost lists': key.endswith('/head')}.get(cause):
                del store.objects[key]
        if cause == 'stopped clock':
            store.skew = .5 - store.world.now

    def is_reported() -> bool:
        scene.run_for(.2, disturb)      # after each event
        return bool(scene.problem())
    if cause == 'ignored deletions':
        store.undeletable.add(left.key)
    assert not poll(scene.a.sim, 40, is_reported, interval=0)
    scene.a.sim.kill('M1a')
    scene.a.sim.restart()
    assert poll(scene.a.sim, 45, is_reported, interval=0)
    assert 'deletion in s3://bucket/prefix makes no progress' in scene.status().problem
    store.undeletable.clear()
    assert scene.goes(left) and scene.run_for(1, lambda: not scene.status().problem)


@pytest.mark.release
def test_objects_that_a_backup_needs_are_no_lack_of_progress(scene: Scene):
    needed = []
    pins.create(scene.bucket, 'backup-1', 'a backup')
    for number in range(25):
        needed.append(scene.leftover(b'%d' % number))
        if round := pins.due(scene.bucket, 'backup-1', 0):
            pins.confirm(scene.bucket, 'backup-1', 'a backup', round, needed)
        assert not scene.has_problem('progress', 3)


def test_missing_credentials_are_reported_at_once(scene: Scene):
    scene.store.refuses = True
    assert scene.has_problem(': the last round has failed on A1: no cred', GRACE)
    scene.store.refuses = False
    assert scene.run_for(GRACE, lambda: not scene.status().problem)


def test_no_round_is_committed_without_the_permission_to_delete(scene: Scene):
    """Each one would leave an announcement, and the oldest would be taken for that of a clone."""
    left = scene.leftover()
    scene.store.denies = 'delete'
    assert scene.has_problem('may not delete')
    rounds = table_of(scene.a).policies.blobs.rounds
    scene.run_for(4)
    assert table_of(scene.a).policies.blobs.rounds == rounds
    scene.store.denies = 'unfinished'       # which deletion does not need
    assert scene.goes(left)
    scene.run_for(3)
    assert not scene.status().problem and not [*scene.bucket.list(BLOBS)]


def test_an_older_copy_of_the_prefix_is_not_taken_for_a_clone(scene: Scene):
    scene.leftover()
    scene.run_for(2)
    copy = dict(scene.store.objects)
    scene.run_for(3)
    scene.store.objects = copy
    assert not scene.has_problem('another copy', 3)


def test_a_forced_start_suspends_deletion() -> None:
    sites = BlobSites(1, storages=2, replicas=1, masters=1, stateful=[])
    with closing(sites), closing(sites.a.sim), closing(sites.b.sim):
        sites.a.sim.kill('M1a', 'S1a', 'S2a')
        sites.a.sim.restart('M1a', 'S1a')
        sites.run_for(3)
        sites.a.order(ForceStart())
        assert sites.run_for(5, lambda: table_of(sites.a))
        assert table_of(sites.a).policies.blobs.suspended == 'a forced start'


def test_a_restore_suspends_deletion(scene: Scene):
    def begin(client: Any) -> Thread:
        yield client.attempt(Question(AdoptFacts(0, 0, 0, True)))
    scene.a.sim.wait(scene.a.do(begin(scene.a.client)))
    assert 'a restore has not finished' in Simulated(scene.a.sim).refused('resume')
    scene.a.ask(RESUME)
    assert not scene.goes(scene.leftover(b'not restored yet'), 2 * GRACE)
    assert 'since a restore' in scene.status().problem


def test_resume_leaves_the_suspension_of_an_operator(scene: Scene):
    neoctl, left = Simulated(scene.a.sim), scene.leftover()
    neoctl('blobs', 'suspend')
    neoctl('resume')
    assert not scene.goes(left, 2 * GRACE)
    scene.a.order(SetDeletion(None, False, None))
    assert scene.goes(left)


def test_deletion_resumes_after_existing_objects_were_adopted(scene: Scene):
    neoctl, left = Simulated(scene.a.sim), scene.leftover()
    said = scene.a.order(SetBlobStore(BUCKET, None, False, adopts=True))
    assert 'unreferenced for 7 seconds' in neoctl('resume', '-n') and scene.status().problem
    neoctl(*advised(said, 'since %s, until `neoctl resume`'))
    assert scene.goes(left)


@pytest.mark.release
def test_a_random_run() -> None:
    result = run_blobs(5)
    assert not result.violations and result.counts['objects deleted']


def test_no_backup_confirms_a_round_whose_tid_was_not_announced(scene: Scene):
    """The worker may die between its commit and the announcement.  Standbys still confirm."""
    scene.start_standby()
    assert scene.run_for(2 * GRACE, lambda: pins.due(scene.bucket, 'backup-1', MAX_TID))
    write = scene.store.write
    scene.store.write = lambda key, data: (     # type: ignore
        None if key.startswith(pins.ROUNDS) else write(key, data))
    announced = {key: it for key, it in scene.store.objects.items() if key.startswith(pins.ROUNDS)}
    known = rounds_of(table_of(scene.a).policies.blobs, BUCKET.id)
    scene.run_for(4)
    scene.store.objects.update(announced)
    assert pins.due(scene.bucket, 'backup-1', MAX_TID) in known
