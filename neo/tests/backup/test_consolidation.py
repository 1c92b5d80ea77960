"""Expired files become the full backup of a later point, without reading from the cluster."""
import os
import re
import shutil
import time
from pathlib import Path
from random import Random

import pytest
from ZODB.POSException import UndoError

from neo.backup.retention.consolidation import consolidate
from neo.backup.retention.merging import LONG_GRACE, remove_merged
from neo.backup.retention.old_full_backups import remove_expired
from neo.backup.retention.preview import Preview
from neo.backup.store.directory import Directory
from neo.backup.store.errors import BackupError, Damaged
from neo.backup.store.file_format import Hole
from neo.cluster.ids import tid_text, utc
from neo.cluster.table.facts import Facts
from neo.formats.backups import RECORD, TRANSACTION
from neo.protocol.limits import MiB

from ..full_disk import SmallDisk
from .handmade import add, begun, corrupt, entries_of, on_disk, path_of, summary
from .media import on_both_media
from .nights import DAY, FORK, START, night, objects, run, state_on, tid
from .sites import KEEP, Site, address, fails, succeeds
from .test_expiry import in_format_1, to_format_1
from .test_facts import facts_of, undoable
from .test_losses import PICKLE, lose


def size_of(path: Path) -> int:
    return sum(it.stat().st_size for it in path.rglob('*') if it.is_file())


def records(path: Path, point: int) -> list[tuple[int, int]]:
    """Return the tid and the oid of each record that has data."""
    found = []
    with Directory(str(path)).reading() as folder:
        for entry in entries_of(folder, folder.branches[-1].chain, point, False):
            if entry[0] == TRANSACTION:
                tid = entry[1]
            elif entry[0] < 3 and entry[2] is not None:
                found.append((tid, entry[1]))
    return sorted(found)


def preview(site: Site, moment: float) -> str:
    with site.open().reading() as folder:
        return '\n'.join(Preview(folder, site.state_at(moment + KEEP), KEEP).lines())


@pytest.mark.parametrize('began_with_2_1', [False, True])
def test_expired_files_become_the_full_backup_of_that_time(site: Site,
                                                           began_with_2_1: bool) -> None:
    rnd = Random(0)
    shared, old, garbage, new = [rnd.randbytes(MiB // 4) for _ in range(4)]
    first = site.commit({0: b'root 1 2 3 4 5 6', 1: b'old', 2: b'deleted'},
                        {3: shared, 4: shared, 5: old, 6: garbage})
    site.back_up()
    if began_with_2_1:
        in_format_1(site)
        shutil.rmtree(site.folder / 'blobs')
    site.commit({0: b'root 1 3 4 5', 2: None}, {4: b'other', 5: new})
    site.commit({}, undo=site.commit({1: b'undone'}, {3: b'undone'}))
    site.back_up()
    site.pack()
    horizon = site.commit({7: b'seven', 0: b'root 1 3 4 5 7'})
    site.back_up()
    succeeds(site.directory / 'then', *address(site.cluster))
    moment, then, facts = time.time(), site.contents(), facts_of(site.cluster)
    changed = site.commit({1: b'changed'}, {5: b'changed'})
    site.back_up()
    before, newest = size_of(site.folder), site.files()[-1]

    assert 'expire between ' + utc(moment + KEEP)[:4] in preview(site, moment - 60)
    assert 'would free about 0.0 MB' in site.back_up('--keep', '90d', '-n')
    said = preview(site, moment)
    assert 'would remove the points before ' + tid_text(facts.whole_from) in said
    assert size_of(site.folder) == before
    partial = '--to-filestorage', site.directory / 'Data.fs', '-b', site.directory / 'blobs'
    succeeds('--restore', site.folder, *partial, '--at', hex(first))
    site.expire(moment)
    assert 'cannot be resumed once --keep' in fails('--restore', site.folder, *partial)
    freed, = re.findall(r'would free about (\S+) MB', said)
    assert (before - size_of(site.folder)) / 1e6 == pytest.approx(float(freed), abs=.06)
    assert size_of(site.folder) < 2.1 * len(new) and newest.exists()
    assert records(site.folder, horizon) == records(site.directory / 'then', horizon)
    succeeds('--check', site.folder)
    assert 'does not have the state' in site.refused('--at', hex(first))
    assert site.restored('--at', hex(horizon)) == then

    now = site.contents()
    site.truncate(0)
    succeeds('--restore', site.folder, *address(site.cluster))
    restored = facts_of(site.cluster)
    assert restored[:2] == facts[:2] and restored.pruned == facts.pruned
    assert restored.next_oid >= facts.next_oid
    assert site.contents() == now and undoable(site.storage) == [changed, horizon]
    site.commit({}, undo=changed)
    assert {oid: it[1:] for oid, it in site.contents().items()} == {
        oid: it[1:] for oid, it in then.items()}
    with pytest.raises(UndoError):
        site.commit({}, undo=first)


@pytest.mark.release
@on_both_media
def test_the_command_consolidates_and_an_object_that_the_cluster_has_lost_stays(
        single: Site, monkeypatch: pytest.MonkeyPatch) -> None:
    site = single
    first = site.commit({0: b'root 1', 1: PICKLE}, {2: b'garbage'})
    site.back_up()
    site.pack()
    lose(site, 'oid = 1')
    last = site.commit({0: b'root 1'})
    for _ in range(2):
        site.back_up_with(lambda: False, keep=0)
        monkeypatch.setattr('neo.backup.retention.merging.LONG_GRACE', 0)
    assert len(site.files()) == 1 and 'removed 1 old blob,' in site.said[-1]
    assert site.restored() == {0: (last, b'root 1', None), 1: (first, PICKLE, None)}
    succeeds('--restore', site.folder, *address(site.cluster), '-y', '--object', '0x1',
             '--at', hex(last))
    site.storage.sync()
    assert site.contents()[1][1] == PICKLE


def test_a_rewrite_does_not_take_the_room_of_increments(site: Site) -> None:
    disk, rnd = SmallDisk(site.directory / 'disk', 2 * MiB), Random(0)
    try:
        site.folder = Path(disk.folder, 'backup')
        site.commit({0: b'root 1 2', 1: rnd.randbytes(MiB), 2: rnd.randbytes(MiB // 2)})
        site.back_up()
        site.commit({2: b'small'})
        site.storage.pack(time.time() + 1, None, gc=False)
        with pytest.raises(BackupError, match='to rewrite expired files'):
            site.back_up_with(lambda: False, keep=0)
        assert site.restored() == site.contents()
        disk.resize(3 * MiB)
        site.back_up_with(lambda: False, keep=0)
        site.commit({2: rnd.randbytes(MiB)})
        site.back_up()
        assert site.restored() == site.contents()
    finally:
        disk.close()


@pytest.mark.release
def test_the_end_of_a_truncated_branch_expires(site: Site) -> None:
    site.commit({0: b'root'})
    site.back_up()
    fork = site.commit({1: b'kept'})
    for oid in 2, 3:
        removed = site.commit({}, {oid: Random(oid).randbytes(MiB // 8)})
        site.back_up()
    then, early = site.contents(), time.time()
    site.truncate(fork)
    site.commit({4: b'new'})
    site.back_up()
    site.expire(early)
    assert site.restored('--at', hex(removed)) == then
    assert 'would free about 0.3 MB' in preview(site, time.time())
    site.expire(time.time())
    assert size_of(site.folder) < 10_000 and site.restored() == site.contents()
    assert 'does not have the state' in site.refused('--at', hex(removed))
    assert set(site.restored('--at', hex(fork))) == {0, 1}
    site.commit({4: b'newer'})
    site.pack()
    site.back_up()
    site.expire(time.time())
    assert 'branch 1:' not in succeeds('--check', site.folder)
    assert site.restored() == site.contents()


# -- handmade files, one for each day ----------------------------------------------------------
def test_one_wrong_clock_expires_nothing(folder: Directory) -> None:
    night(folder, 1, {1: 1000})
    night(folder, 2, {1: 1000}, packed=2)
    assert not (run(folder, 11) or run(folder, 400, 11) or run(folder, 11, 400))
    assert run(folder, 12) and folder.branches[0].spans() == [(tid(2), tid(2))]


def test_a_file_from_a_clock_that_was_ahead_delays_nothing(folder: Directory) -> None:
    add(folder, summary(0, tid(1), time=START + 400 * DAY), [begun(tid(1))])
    night(folder, 2, {1: 1000}, packed=2)
    assert run(folder, 12) and len(on_disk(folder)) == 1


def test_little_is_not_worth_reading_and_rewriting_much(folder: Directory) -> None:
    base = night(folder, 1, {1: 2 * MiB, 2: 1000})
    for day in range(2, 30):
        night(folder, day, {2: 1000}, packed=day)
    assert [day for day in range(1, 21) if run(folder, day)] == [12]
    assert base in on_disk(folder)
    assert [day for day in range(21, 40) if run(folder, day)] == [21, 31]
    assert len(folder.branches[0].files) == 10
    night(folder, 30, {1: MiB}, packed=30)
    assert run(folder, 40) and not all(run(folder, 40) for _ in range(3))
    assert folder.size(on_disk(folder)) < 1.1 * MiB


@pytest.mark.long
def test_only_a_part_exists_twice_at_any_time(folder: Directory) -> None:
    for day in range(2, 11):
        night(folder, day, {day: MiB * 3 // 4, 100 + day: MiB // 4},
              after=0 if day == 2 else -1)
    night(folder, 11, dict.fromkeys(range(101, 111), b'small'), packed=11)
    then, before, sizes = objects(folder), folder.size(on_disk(folder)), []
    while run(folder, 21, removes=False):
        assert not run(folder, 21, removes=False) and objects(folder) == then
        sizes.append(folder.size(on_disk(folder)))
        list(remove_merged(folder, time.time() + LONG_GRACE + 1))
    assert 1 < len(sizes) <= 10 and max(sizes) < 1.16 * before
    assert folder.size(on_disk(folder)) < .76 * before and objects(folder) == then


def test_a_deletion_stays_while_an_earlier_file_has_the_object(folder: Directory) -> None:
    base = night(folder, 1, {1: 2 * MiB, 2: b'deleted'})
    night(folder, 2, {2: None, 3: 1000})
    night(folder, 3, {3: 1000}, packed=3)
    assert run(folder, 13) and len(on_disk(folder) - {base}) == 1
    assert set(objects(folder)) == {1, 3} and base in on_disk(folder)


def test_a_deleted_object_returns_in_no_mix_of_files(folder: Directory, tmp_path: Path) -> None:
    """A mirror keeps all files, and any one of them is lost."""
    night(folder, 1, {1: MiB + 1000, 2: MiB})
    night(folder, 2, {2: None})
    for day in range(3, 6):
        night(folder, day, {3: MiB // 4}, packed=day)
        while run(folder, day + 10, removes=False):
            shutil.copytree(folder.path, tmp_path, dirs_exist_ok=True)
            list(remove_merged(folder, time.time() + LONG_GRACE + 1))
    folder.record_extent()
    shutil.copytree(folder.path, tmp_path, dirs_exist_ok=True)
    assert begun(tid(2)) not in entries_of(folder, folder.branches[0].chain, tid(9))
    for path in sorted(tmp_path.glob('*.neobackup')):
        path.rename(tmp_path / 'lost')
        with Directory(str(tmp_path)).reading() as mirror:
            assert objects(mirror) == objects(folder)
        (tmp_path / 'lost').rename(path)


def test_a_later_rewrite_does_not_make_up_for_a_missing_one(folder: Directory,
                                                            tmp_path: Path) -> None:
    """A mirror keeps all files, and lacks the rewrite that has omitted a deleted object."""
    night(folder, 1, {1: MiB, 2: MiB // 8, 3: MiB // 8})
    second = night(folder, 2, {4: MiB, 5: MiB // 4})
    night(folder, 3, {5: None})
    for day, oids in (4, [6]), (5, [6]), (6, [2, 3]):
        night(folder, day, {**dict.fromkeys(oids, b'small'), 7: MiB // 4}, packed=day)
        while run(folder, day + 10, removes=False):
            shutil.copytree(folder.path, tmp_path, dirs_exist_ok=True)
            list(remove_merged(folder, time.time() + LONG_GRACE + 1))
    assert begun(tid(3)) not in entries_of(folder, folder.branches[0].chain, tid(9))
    for path in tmp_path.glob('*-%016x-*.r*' % second.after):
        path.unlink()
    with Directory(str(tmp_path)).reading() as mirror:
        assert objects(mirror).keys() == objects(folder).keys()


def test_a_rewrite_under_a_clock_that_was_ahead_delays_nothing(folder: Directory) -> None:
    old = {night(folder, 1, {1: 1000}), night(folder, 2, {1: 1000}, packed=2)}
    run(folder, 12, removes=False)
    new, = on_disk(folder) - old
    os.utime(path_of(folder, new), (0, time.time() + 400 * DAY))
    list(remove_merged(folder, time.time()))
    assert on_disk(folder) == {new}


@pytest.mark.parametrize('case', ['an older full backup', 'format 1', 'nothing to gain'])
def test_the_preview_names_the_points_that_expire(folder: Directory, case: str) -> None:
    if case == 'an older full backup':
        night(folder, 1, {1: 1000})
    night(folder, 1, {1: 1000}, branch=2, copy=2)
    night(folder, 2, {1 + (case == 'nothing to gain'): 1000}, branch=2, copy=2)
    night(folder, 3, {3: 1000}, packed=2, branch=2, copy=2)
    if case == 'format 1':
        to_format_1(folder)
    state = state_on(20)
    with Directory(folder.path).reading() as reader:
        said = list(Preview(reader, state, 10 * DAY).lines())
    night(folder, 20, {4: 1000}, packed=2, after=3, branch=2, copy=2)
    list(remove_expired(folder, state, 10 * DAY, print))
    run(folder, 20)
    assert [it.spans() for it in folder.branches] == [[(tid(2), tid(20))]]
    assert 'would remove the points before ' + tid_text(tid(2)) in said


def test_format_1_expires_without_a_newer_file(folder: Directory) -> None:
    night(folder, 1, {1: 1000})
    night(folder, 2, {1: 1000}, packed=2)
    to_format_1(folder)
    run(folder, 12)
    branch, = folder.branches
    assert branch.spans() == [(tid(2), tid(2))] and [file.format for file in branch.files] == [3]


def test_nothing_is_removed_for_a_corrupt_rewrite(folder: Directory) -> None:
    old = {night(folder, 1, {1: 1000}), night(folder, 2, {1: 1000}, packed=2)}
    run(folder, 12, removes=False)
    new, = on_disk(folder) - old
    corrupt(folder, new)
    with pytest.raises(Damaged):
        list(remove_merged(folder, time.time() + LONG_GRACE + 1))
    assert on_disk(folder) == old
    assert run(folder, 12) and len(on_disk(folder)) == 1


def test_a_corrupt_old_file_is_noticed(folder: Directory) -> None:
    corrupt(folder, night(folder, 1, {1: 1000}))
    night(folder, 2, {1: 1000}, packed=2)
    with pytest.raises(Damaged):
        run(folder, 12)
    assert folder.branches[0].problem and len(on_disk(folder)) == 2


def test_a_branch_that_begins_meanwhile_keeps_what_it_continues_from(folder: Directory) -> None:
    night(folder, 1, {1: b'one'})
    night(folder, 2, {1: 1000}, packed=2)
    chore = consolidate(folder, state_on(12), 10 * DAY, print)
    next(chore)
    night(folder, 12, {2: b'two'}, **FORK)
    list(chore)
    assert len(on_disk(folder)) == 3 and objects(folder) == {1: b'one', 2: b'two'}


def test_a_pack_does_not_reach_into_another_branch_that_is_kept(folder: Directory) -> None:
    night(folder, 1, {1: b'one'})
    night(folder, 9, {2: b'from a clock that was ahead'}, after=1)
    night(folder, 3, {1: 1000}, packed=3, holes=(Hole(tid(1) + 1, tid(3), False),), **FORK)
    assert not run(folder, 18) and objects(folder, 0)[1] == b'one'
    assert folder.branches[0].spans() == [(tid(1), tid(9))]
    run(folder, 19)
    assert folder.branches[0].spans() == [(tid(1), tid(1))]


def test_an_expired_end_stays_while_a_damaged_branch_may_need_it(folder: Directory) -> None:
    night(folder, 1, {1: b'old'})
    night(folder, 2, {1: b'new'})
    # Branch 2 is unfinished, so branch 3 skips it.  Its clock was ahead, so it has not expired.
    path = path_of(folder, night(folder, 25, {2: b'two'}, after=2, branch=2, parent=1,
                                 fork=tid(2), history=b'second', complete=False))
    night(folder, 3, {}, after=1, branch=3, parent=1, fork=tid(1), history=b'third')
    for data in b'', path.read_bytes():
        path.write_bytes(data)
        folder.refresh()
        assert bool(folder.branches[1].problem) == (not data)
        run(folder, 30)
    assert objects(folder, 1) == {1: b'new', 2: b'two'}
    assert folder.branches[1].latest() == tid(25)


@pytest.mark.parametrize('other', ['an older full backup', 'an unfinished branch', 'a gap'])
def test_what_keeps_a_backup_from_being_rewritten(folder: Directory, other: str) -> None:
    for day in 1, 2, 3:
        last = night(folder, day, {1: 1000}, packed=day * (day > 1), branch=2, copy=2)
    folder.record_extent()
    if other == 'a gap':
        path_of(folder, last).unlink()
        folder.refresh()
    elif other == 'an older full backup':
        night(folder, 1, {1: 1000})
    else:
        night(folder, 4, {}, branch=3, copy=2, parent=2, fork=tid(3), complete=False)
    assert not run(folder, 100)


Timeline = dict[int, dict[int, bytes]]          # the objects after each transaction


def offered(folder: Directory, timelines: dict[int, Timeline]) -> set[tuple[int, int]]:
    """Return the points that can be restored, after comparing them."""
    found = set()
    for place, branch in enumerate(folder.branches):
        for point, state in timelines[branch.number].items():
            if point and branch.best((point, point)):
                assert objects(folder, place, point) == state, (branch.number, point)
                found.add((branch.number, point))
    return found


@pytest.mark.long
@pytest.mark.parametrize('seed', range(int(os.environ.get('NEO_BACKUP_SEEDS', 3))))
def test_random_branches_and_packs(folder: Directory, tmp_path: Path, seed: int) -> None:
    """A branch may also begin below a pack, as when a standby that lags is promoted."""
    rnd, number, fork, packed = Random(seed), 1, 0, 0
    timelines: dict[int, Timeline] = {1: {0: {}}}
    for day in range(1, 36):
        timeline = timelines[number]
        forks = [it for it in list(timeline)[-rnd.choice([4, 4, 30]):]
                 if it and folder.branches[-1].best((it, it))]
        if forks and rnd.random() < .2:
            number, fork = number + 1, rnd.choice(forks)
            timeline = timelines[number] = {it: timeline[it] for it in timeline if it <= fork}
            packed = min(packed, fork)
        after, entries = max(timeline), []
        for point in tid(day - .5), tid(day):
            state = timeline[point] = dict(timeline[max(timeline)])
            entries.append(begun(point))
            for oid in rnd.sample(range(8), 2):
                if state.pop(oid, None) is None or rnd.random() < .6:
                    state[oid] = rnd.randbytes(100)
                entries.append((RECORD, oid, state.get(oid), None))
        if rnd.random() < .4:
            packed = max(packed, rnd.choice(list(timeline)[-5:]))
        add(folder, summary(after, tid(day), number, parent=number - 1, fork=fork,
                            history=b'%d' % number, time=START + day * DAY,
                            facts=Facts(packed, pruned=packed * (seed % 2))), entries)
        folder.record_extent()
        recent = {(it.number, point) for it in folder.branches for point in timelines[it.number]
                  if point >= tid(max(1, day - 10)) and it.best((point, point))}
        shutil.copytree(folder.path, tmp_path, dirs_exist_ok=True)
        if run(folder, day, removes=rnd.random() < .8):
            assert recent <= offered(folder, timelines)
        assert not any(branch.problem for branch in folder.branches)
    assert any(name.rewrite for name in on_disk(folder))
    for path in rnd.sample(sorted(tmp_path.glob('*.r*.neobackup')), 2):
        path.unlink()
        with Directory(str(tmp_path)).reading() as mirror:
            offered(mirror, timelines)
