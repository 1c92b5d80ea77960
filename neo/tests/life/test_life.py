"""A few short lives, and checks of the oracle itself.  `tools/life` runs more."""
from collections.abc import Iterator
from contextlib import closing
from pathlib import Path

import pytest
from ZODB.POSException import ReadOnlyError

from neo.cluster.ids import time_of

from ..database_files import large_paths
from . import operations  # noqa: F401
from .clocks import DAY
from .life import OPERATIONS, Life
from .model import Violation
from .operations.history import pack_site
from .operations.standby import take_over
from .presets import PARTIAL
from .requests import Request

# These wait for the timeouts of real daemons, or have their tests in test_presets.py.
SLOW = {'drill', 'lose_site', 'back_up_standby_twice', 'abandon_connection', 'compare_copies',
        *PARTIAL.split(), *[name for name, operation in OPERATIONS.items() if operation.load]}


@pytest.mark.release
@pytest.mark.parametrize('seed', [1, 2])
def test_life(seed: int, tmp_path: Path) -> None:
    with closing(Life(seed, tmp_path, print, OPERATIONS.keys() - SLOW)) as life:
        life.run(20)


@pytest.mark.release
def test_partial_data_never_passes_as_whole(life: Life) -> None:
    """`tools/life --preset partial` runs the other operations of this kind."""
    life.names = ['commit']
    for name in 'follow', 'abandon_restore', 'move_in_two_passes':
        life.do(name)
        life.check()


def test_suggested_operations_exist() -> None:
    assert {name for operation in OPERATIONS.values() for name in operation.then} <= {*OPERATIONS}


@pytest.fixture
def life(tmp_path: Path) -> Iterator[Life]:
    with closing(Life(0, tmp_path, print)) as life:
        life.run(0)
        yield life


def test_oracle_notices_what_the_model_was_not_told(life: Life) -> None:
    site = life.live
    request = life.attempt(Request.add, site, 'secret', life.rnd)
    with pytest.raises(Violation, match='unknown transaction'):
        life.check()
    life.record(request)
    life.check()

    site.head.objects[0] = {}
    with pytest.raises(Violation, match='state never existed'):
        life.check()

    assert site.head.parent
    site.must('truncate', '-y', hex(site.head.parent.tid))
    with pytest.raises(Violation, match='wrong state'):
        life.check()


@pytest.mark.release
def test_a_standby_that_was_packed_in_a_trial_waits_for_the_operator(life: Life) -> None:
    site, standby, before = life.live, life.other, life.live.head
    life.serve(Request.add)
    life.do('follow')
    life.do('catch_up')
    take_over(life, standby)
    pack_site(life, standby, standby.head)
    life.do('follow')
    assert not OPERATIONS['copy_again'].when(life)
    site.must('truncate', '-y', hex(before.tid))
    site.head = before
    assert OPERATIONS['copy_again'].when(life)
    life.do('copy_again')
    assert life.offered_by(standby) is before


@pytest.mark.release
def test_an_application_can_write_as_soon_as_its_standby_serves(life: Life) -> None:
    """A takeover disconnects the client, whose partition table still says read-only."""
    life.do('follow')
    life.do('catch_up')
    standby = life.other
    with closing(standby.client()) as storage:
        storage.lastTransaction()
        with pytest.raises(ReadOnlyError):
            storage.new_oid()
        standby.must('set', 'cluster', 'STOPPING_BACKUP')
        storage.new_oid()
        assert not storage.isReadOnly()


@pytest.mark.release
def test_an_application_of_both_sites_follows_a_manual_failover(life: Life) -> None:
    for name in 'follow', 'roam':
        life.do(name)
    take_over(life, life.other)
    life.live, life.other = life.other, life.live
    for name in 'follow', 'roam':
        life.do(name)
    life.check()


@pytest.mark.release
def test_a_forced_start_just_after_a_restore_keeps_it(life: Life) -> None:
    site, head, path = life.live, life.live.head, life.directory / 'backup'
    life.must('neobackup', path, *site.address)
    site.replace()
    life.must('neobackup', '--restore', path, *site.address)
    site.head = site.imported = head
    life.names = ['commit']
    life.do('forced_start')
    assert site.head is head


@pytest.mark.release
def test_a_life_reaches_large_files_and_a_deferred_index(life: Life) -> None:
    cluster = life.live.cluster
    if not life.live.is_finalized:
        life.do('finalize')
    for name in *['blob'] * 12, 'replace_disk':
        life.do(name)
    life.check()
    assert all(map(large_paths, cluster.databases))
    assert any('deferring the oid index' in storage.log() for storage in cluster.storages)


@pytest.mark.release
def test_clocks_reach_the_daemons(life: Life) -> None:
    life.live.clock.offset = 10 * DAY
    life.live.restart()
    assert 9 * DAY < time_of(life.serve(Request.add).tid) - life.clock.now() < 11 * DAY


@pytest.mark.release
def test_requests_survive_killed_and_stopped_readers(life: Life) -> None:
    for name in 'kill_readers', 'stop_readers':
        life.do(name)
        life.check()


@pytest.mark.release
@pytest.mark.parametrize('backup', ['back_up', 'back_up_off_site'])
def test_backups_outlive_damage(life: Life, backup: str) -> None:
    for name in backup, *['blob', 'damage_backup', 'pack', 'damage_backup'] * 2, 'restore':
        life.do(name)
        life.check()


@pytest.mark.release
@pytest.mark.parametrize('names', [
    'drill', 'lose_site resume', 'lose_all_copies', 'back_up_standby_twice', 'abandon_connection',
    'store_unreadable_garbage', 'back_up retire_backup retire_standby'])
def test_operations_of_two_sites(life: Life, names: str) -> None:
    for name in 'follow', *names.split():
        life.do(name)
        life.check()
