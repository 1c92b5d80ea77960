"""A restore of a time after the last commit (docs/design/restores.md, "What is recorded")."""
import pty
import subprocess
import sys
import time
from contextlib import closing
from pathlib import Path
from typing import Any

import pytest
from ZODB.FileStorage import FileStorage
from ZODB.utils import u64

from neo.backup.backup import idle_period
from neo.backup.source.source import State
from neo.backup.store.branches import OrLatest, Time
from neo.backup.store.directory import Directory
from neo.backup.store.idle_periods import NAME, IdlePeriod
from neo.backup.store.sides import NEW_SIDE
from neo.cluster.ids import tid_at
from neo.protocol.packets import DescribeIdle
from neo.protocol.types import Cut, Incomplete, RestoreEnd
from neo.restoring.resolve import Fork, Offer, Refusal

from ..forkserver import ROOT
from .handmade import add, begun, corrupt, path_of, summary
from .media import on_both_media
from .resolving import Undecided, choose_point, resolved
from .sites import Site, succeeds


def record(folder: Directory, last: int, until: int, since: int = 0,
           history: bytes = b'history') -> None:
    folder.idle_periods.add(IdlePeriod(history, last, since or last, until), folder.branches)


def chosen(folder: Directory, at: int, number: int | None = None) -> tuple[int, int]:
    branch, point = choose_point(folder, Time(at, at), number)
    return branch.number, point


def offered(folder: Directory, at: int) -> tuple[int, int]:
    offer = resolved(folder, Time(at, at))
    assert isinstance(offer, Offer)
    return offer.point.branch.number, offer.point.tid


def candidates(folder: Directory, at: int) -> set[tuple[int, int]]:
    fork = resolved(folder, Time(at, at))
    assert isinstance(fork, Fork)
    return {(point.branch.number, point.tid) for point in fork.candidates}


def test_a_period_counts_only_for_the_end_that_it_follows(folder: Directory) -> None:
    add(folder, summary(0, 10))
    assert offered(folder, 11) == (1, 10)
    record(folder, 10, until=50)
    assert chosen(folder, 50) == (1, 10)
    assert offered(folder, 51) == (1, 10)
    record(folder, 10, until=40)        # the clock was corrected
    assert offered(folder, 41) == (1, 10)

    add(folder, summary(0, 20, 2, 2))   # a new full backup shows that it was still ahead
    assert offered(folder, 30) == (2, 20)
    for last in range(21, 25):
        add(folder, summary(last - 1, last, 2, 2))
        record(folder, last, until=60)
    assert [period.last for period in folder.idle_periods.read()] == [10, 24]


def test_damage_is_never_taken_for_idleness(folder: Directory) -> None:
    add(folder, summary(0, 10))
    last = add(folder, summary(10, 20))
    record(folder, 20, until=50)
    sealed = path_of(folder, NAME).read_bytes()
    for size in range(len(sealed)):
        path_of(folder, NAME).write_bytes(sealed[:size])
        assert offered(folder, 30) == (1, 20)

    record(folder, 20, until=50)
    corrupt(folder, last)
    folder.set_damaged(last, 'damaged')
    assert isinstance(resolved(folder, Time(30, 30)), Refusal)


def test_the_end_of_incomplete_data_is_not_offered(folder: Directory) -> None:
    add(folder, summary(0, 20, incomplete_after=10))
    assert isinstance(resolved(folder, Time(30, 30)), Refusal)


def test_a_time_around_an_unrecorded_rollback(folder: Directory) -> None:
    add(folder, summary(0, 20), map(begun, [10, 20]))
    record(folder, 20, until=30)
    rolled_back = {'history': b'second', 'parent': 1, 'fork': 10, 'began': time.time()}
    add(folder, summary(10, 10, 2, **rolled_back))
    record(folder, 10, since=40, until=50, history=b'second')
    assert chosen(folder, 25) == (1, 20)
    assert candidates(folder, 35) == {(1, 20), (2, 10)}
    assert chosen(folder, 45) == (2, 10)
    assert offered(folder, tid_at(time.time() + 1)) == (2, 10)
    add(folder, summary(10, 60, 2, **rolled_back), [begun(60)])
    assert chosen(folder, 25) == (1, 20)


def test_a_commit_after_a_rollback_refutes_a_period_that_was_too_long(folder: Directory) -> None:
    add(folder, summary(0, 20), map(begun, [10, 20]))
    record(folder, 20, until=1000)
    add(folder, summary(10, 60, 2, history=b'second', parent=1, fork=10), [begun(60)])
    assert offered(folder, 100) == (2, 60)
    branch, point = choose_point(folder, OrLatest(100, 100), None)
    assert (branch.number, point) == (2, 60)


def cut(tid: int, last: int) -> tuple[Cut, ...]:
    return Cut(b'former', b'history', tid, last, ()),


@pytest.mark.parametrize('until, changes, expected', [
    pytest.param(50, {}, (10, 50), id='idle since the last commit'),
    pytest.param(10, {}, None, id='the cautious clock has not passed it'),
    pytest.param(50, {'last': 11}, None, id='a commit during the run'),
    pytest.param(50, {'history': b'other'}, None, id='a new timeline during the run'),
    pytest.param(50, {'incomplete': Incomplete.MIGRATION}, None, id='incomplete'),
    pytest.param(50, {'cuts': cut(10, 20)}, (60, 50), id='truncated'),
    pytest.param(50, {'cuts': cut(10, 10)}, (60, 50), id='promoted'),
    pytest.param(50, {'cuts': cut(5, 20)}, (60, 50), id='truncated, then refilled by an import'),
    pytest.param(50, {'cuts': cut(10, 0)}, (60, 50), id='only the branch point is known'),
    pytest.param(50, {'cuts': cut(5, 9)}, (10, 50), id='a commit since the truncation')])
def test_what_a_run_proves(until: int, changes: dict[str, Any],
                           expected: tuple[int, int] | None) -> None:
    idle = DescribeIdle.Answer(b'history', last=10, until=until, now=60)
    state = State(time.time(), b'cluster', b'history', None, 10, (), 0, 0)._replace(**changes)
    period = idle_period(idle, state)
    assert (period and (period.since, period.until)) == expected


def test_a_period_of_a_restored_cluster_begins_with_the_end_of_the_restore() -> None:
    restores = RestoreEnd(b'history', time=30, last=10, source=b'lost'),
    idle = DescribeIdle.Answer(b'history', last=10, until=50, now=60, restores=restores)
    state = State(time.time(), b'cluster', b'history', None, 10, (), 0, 0)
    assert idle_period(idle, state) == IdlePeriod(b'history', 10, since=30, until=50)


def test_a_named_branch_is_idle_only_from_the_start_of_its_period(folder: Directory) -> None:
    add(folder, summary(0, 10))
    record(folder, 10, since=60, until=50)
    assert isinstance(resolved(folder, Time(50, 50), 1), Offer)
    record(folder, 10, since=80, until=70)
    assert isinstance(resolved(folder, Time(59, 59), 1), Offer)
    assert chosen(folder, 60) == (1, 10)


def test_a_date_of_repozo_means_the_latest_state_unless_a_period_covers_it(
        folder: Directory) -> None:
    def chosen_for(at: int) -> tuple[int, int]:
        branch, point = choose_point(folder, OrLatest(at, at), None)
        return branch.number, point

    add(folder, summary(0, 20), map(begun, [10, 20]))
    record(folder, 20, until=30)
    add(folder, summary(10, 10, 2, history=b'second', parent=1, fork=10))
    record(folder, 10, since=40, until=50, history=b'second')
    assert [chosen_for(at) for at in (25, 35, 45)] == [(1, 20), (2, 10), (2, 10)]
    add(folder, summary(0, 20, 3, 3, history=b'third'), map(begun, [10, 20]))   # rollback undone
    assert [chosen_for(at) for at in (45, 55)] == [(2, 10), (3, 20)]


def test_a_new_full_backup_does_not_postpone_a_rollback(folder: Directory) -> None:
    began = time.time()
    add(folder, summary(0, 20), map(begun, [10, 20]))
    add(folder, summary(10, 10, 2, history=b'second', parent=1, fork=10, began=began))
    add(folder, summary(0, 10, 3, 3, history=b'second', began=began + 120), [begun(10)])
    assert candidates(folder, tid_at(began - 60)) == {(1, 20), (3, 10)}
    assert offered(folder, tid_at(began + 60)) == (3, 10)


def test_a_period_does_not_decide_a_fork(folder: Directory) -> None:
    add(folder, summary(0, 10))
    add(folder, summary(0, 20, 2, 2, diverged=True, follows=NEW_SIDE))
    record(folder, 10, until=50)
    record(folder, 20, until=50)
    for at in 15, 30, 60:
        with pytest.raises(Undecided):
            chosen(folder, at)
    assert chosen(folder, 15, number=1) == (1, 10)


@on_both_media
def test_a_run_that_finds_nothing_new_proves_the_night(single: Site, tmp_path: Path) -> None:
    key = tmp_path / 'key'
    key.write_text('k' * 32)
    encrypted = '--encryption-key', key
    last = single.commit({0: b'in the evening'})
    single.back_up(*encrypted)
    night = '--at', single.idle_moment(), *encrypted

    assert 'use --at %#018x' % last in single.refused(*night)
    assert 'use --at' in single.refused(*night, '-y')       # a script must notice a stale backup

    assert '0 transactions added' in single.back_up(*encrypted)
    assert single.restored(*night) == single.contents()
    assert 'current until' in succeeds('--list', single.folder, *encrypted)


@pytest.mark.release
def test_the_last_commit_is_offered_on_a_terminal(single: Site, tmp_path: Path) -> None:
    def status_after(answer: bytes) -> int:
        screen, device = pty.openpty()
        with open(screen, 'wb', buffering=0) as keyboard, open(device, 'r+b', buffering=0) as tty:
            keyboard.write(answer)
            return subprocess.run(
                [sys.executable, '-m', 'neo.scripts.neobackup', '--restore', single.folder,
                 '--at', str(time.time()), '--to-filestorage', tmp_path / 'a.fs'],
                stdin=tty, stdout=tty, stderr=tty, cwd=ROOT, timeout=60).returncode

    last = single.commit({0: b'in the evening'})
    single.back_up()
    assert status_after(b'no\n') and not (tmp_path / 'a.fs').exists()
    assert not status_after(b'yes\n')
    with closing(FileStorage(str(tmp_path / 'a.fs'), read_only=True)) as restored:
        assert u64(restored.lastTransaction()) == last


def test_the_times_around_a_truncation_keep_their_states(single: Site) -> None:
    kept = single.commit({0: b'kept'})
    single.commit({0: b'removed'})
    removed = single.contents()
    single.back_up()
    before = single.idle_moment()
    single.truncate(kept)
    single.back_up()
    after = single.idle_moment()
    single.back_up()
    rolled_back = single.contents()
    for _ in range(2):
        assert single.restored('--at', before) == removed
        assert single.restored('--at', after) == rolled_back
        single.commit({0: b'later'})
        single.back_up()
    listed = succeeds('--list', single.folder).partition('can be restored to any time')[2]
    assert listed.count('between ') == 1 and 'was truncated to %#018x' % kept in listed
