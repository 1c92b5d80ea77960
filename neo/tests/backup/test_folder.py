"""Files that are damaged, missing, encrypted, too many or too old."""
import os
import shutil
import signal
import time
import tracemalloc
from pathlib import Path
from random import Random

import pytest

from neo.backup.retention import merging
from neo.backup.retention.old_full_backups import remove_expired
from neo.backup.saving.appending import Copying
from neo.backup.source.source import BackupClient, State
from neo.backup.store.directory import Directory
from neo.backup.store.errors import Damaged
from neo.backup.store.file_format import Name
from neo.backup.store.file_reader import read_entries
from neo.cluster.ids import tid_at, time_of
from neo.history.errors import Interrupted
from neo.protocol.limits import MiB

from ..daemons import wait_for
from ..full_disk import SmallDisk
from ..ports import closed_port
from .sites import Site, address, fails, succeeds

DAY = 86400


def flip(path: Path, place: int) -> None:
    data = bytearray(path.read_bytes())
    data[place] ^= 1
    path.write_bytes(data)


def three_files(site: Site) -> list[int]:
    tids = []
    for number in range(3):
        tids.append(site.commit({0: b'%d' % number}))
        site.back_up()
    return tids


@pytest.mark.parametrize('key', [None, b'k' * 32])
def test_any_changed_byte_and_any_cut_is_noticed(site: Site, key: bytes | None) -> None:
    site.commit({0: b'root'})
    (site.directory / 'key').write_bytes(key or b'')
    site.back_up(*['--encryption-key', site.directory / 'key'] * bool(key))
    path, = site.files()
    name, whole = Name.parse(path.name), path.read_bytes()
    assert name and list(read_entries(str(site.folder), name, key))
    for place, byte in enumerate(whole):
        for changed in whole[:place], whole[:place] + bytes([byte ^ 1]) + whole[place + 1:]:
            path.write_bytes(changed)
            with pytest.raises(Damaged):
                list(read_entries(str(site.folder), name, key))


@pytest.mark.parametrize('harm', ['missing', 'torn', 'changed'])
def test_harm_in_the_middle(site: Site, harm: str) -> None:
    first, *_ = three_files(site)
    middle = site.files()[1]
    if harm == 'missing':
        middle.unlink()
    elif harm == 'torn':
        os.truncate(middle, 200)
    else:
        flip(middle, 90)
    said = fails('--check', site.folder)
    assert 'is incomplete after %#018x' % first in said and 'to %#018x' % first in said
    assert 'damaged' in site.refused()
    assert site.restored('--at', hex(first))[0][1] == b'0'
    assert 'new full backup' in site.back_up(*['--full'] * (harm == 'changed'))
    assert site.restored() == site.contents()


def test_who_stays_notices_a_file_that_is_cut_off_or_put_back(site: Site) -> None:
    three_files(site)
    middle = site.files()[1]
    whole = middle.read_bytes()
    with Directory(str(site.folder)).writing() as folder:
        os.truncate(middle, 200)
        folder.refresh()
        assert folder.branches[0].problem
        middle.write_bytes(whole)
        folder.refresh()
        assert not folder.branches[0].problem


def test_encryption(site: Site) -> None:
    secret = Random(0).randbytes(2 * MiB)       # which is not compressed
    site.commit({0: b'root'}, {1: secret})
    for name in 'right', 'wrong':
        (site.directory / name).write_text(name * 8 + '\n')
    (site.directory / 'short').write_text('password')
    right, wrong, short = [('--encryption-key', site.directory / name)
                           for name in ('right', 'wrong', 'short')]
    site.back_up(*right)
    path, = site.files()
    assert secret[1000:1020] not in path.read_bytes() and b'anna' not in path.read_bytes()
    assert site.restored(*right) == site.contents()
    for key, said in (wrong, 'a different key'), ((), 'is encrypted'), (short, 'is not a key'):
        assert said in site.refused(*key)
        assert said in fails(site.folder, *address(site.cluster), *key)
    assert site.files() == [path]
    site.folder = site.directory / 'plain'
    site.back_up()
    assert 'is not encrypted' in fails(site.folder, *address(site.cluster), *right)


def test_a_full_disk(site: Site) -> None:
    disk = SmallDisk(site.directory / 'disk', MiB)
    try:
        site.folder = Path(disk.folder, 'backup')
        first = site.commit({0: b'root'})
        site.back_up()
        site.commit({}, {1: Random(0).randbytes(2 * MiB)})
        assert '%s: No space left' % site.folder in fails(site.folder, *address(site.cluster))
        assert site.cluster.describe().backup.last.tid == first
        succeeds('--check', site.folder)
        disk.resize(3 * MiB)
        site.back_up()
        assert site.restored() == site.contents()
    finally:
        disk.close()


def test_a_backup_counts_although_its_extent_does_not_fit(site: Site) -> None:
    disk = SmallDisk(site.directory / 'disk', MiB)
    try:
        site.folder = Path(disk.folder, 'backup')
        site.commit({0: b'root'})
        site.back_up()
        last = site.commit({1: b'one'})
        disk.leave_inodes(1)
        assert 'its extent was not recorded' in site.back_up()
        assert site.cluster.describe().backup.last.tid == last
        assert site.restored() == site.contents()
        disk.leave_inodes(2)        # this may be the first run that records an idle period
        site.back_up()
        assert list(site.folder.glob('*-%016x.extent' % last))
    finally:
        disk.close()


def test_an_unfinished_full_backup_makes_room_for_increments(site: Site) -> None:
    disk = SmallDisk(site.directory / 'disk', 3 * MiB)
    try:
        site.folder, rnd = Path(disk.folder, 'backup'), Random(0)
        for oid in range(2):
            site.commit({oid: rnd.randbytes(MiB)})
        site.back_up()
        assert 'for a second full backup' in fails(site.folder, *address(site.cluster), '--full')
        disk.resize(4 * MiB)
        calls = iter([False] * 2)
        with pytest.raises(Interrupted):
            site.back_up_with(lambda: next(calls, True), full=True)
        assert site.files()[-1].name.startswith('0002')
        site.commit({}, {2: rnd.randbytes(MiB)})
        assert 'removed the unfinished full backup 2' in site.back_up()
        assert site.restored() == site.contents()
        follower = site.cluster.process('backup', 'neo.scripts.neobackup', site.folder,
                                        *address(site.cluster), '--follow', '--full')
        site.cluster.wait_log(follower, 'for a second full backup')
        tid = site.commit({3: b'later'})
        wait_for(lambda: list(site.folder.glob('0001-*-%016x.neobackup' % tid)), 'the file')
        follower.signal(signal.SIGTERM)
        assert follower.wait() == 0, follower.log()
    finally:
        disk.close()


def test_an_unfinished_full_backup_stays_if_the_old_one_cannot_continue(site: Site) -> None:
    three_files(site)
    site.files()[1].unlink()
    calls = iter([False])
    with pytest.raises(Interrupted):
        site.back_up_with(lambda: next(calls, True))
    with Directory(str(site.folder)).reading() as folder:
        copying = Copying(folder, BackupClient('test', site.storage), print, lambda: False)
        assert copying.tips.unfinished(copying.read_state())
        assert not copying.tips.spare_copies(copying.read_state())


@pytest.mark.release
def test_a_large_transaction_takes_little_memory(site: Site) -> None:
    site.commit({0: b'root', 3: b'deleted', 4: b'before'})
    records = {oid: b'%8d' % oid * (MiB // 16) for oid in range(68, 3, -1)}
    site.commit({**records, 3: None}, {1: bytes(30 * MiB)})
    site.commit({}, undo=site.commit(dict.fromkeys(range(4, 14), b'undone')))
    then = site.contents()
    tracemalloc.start()
    try:
        site.back_up()
        succeeds('--check', site.folder)
        site.truncate(0)
        succeeds('--restore', site.folder, *address(site.cluster))
        succeeds('--restore', site.folder, '--to-filestorage', site.directory / 'Data.fs',
                 '-b', site.directory / 'blobs')
        assert tracemalloc.get_traced_memory()[1] < 30 * MiB
    finally:
        tracemalloc.stop()
    assert site.contents() == then


@pytest.mark.release
def test_small_files_are_merged_and_removed_later(site: Site) -> None:
    source, states = BackupClient('test', site.cluster.client()), {}
    with Directory(str(site.folder)).writing() as folder:
        copying = Copying(folder, source, print, lambda: False)
        for number in range(merging.MANY + 1):
            tid = site.commit({0: b'%d' % number})
            if number == 50:
                site.commit({0: b'packed'})
                site.pack()
                lost = tid
            elif number % 25 == 0:
                states[tid] = site.contents()
            copying.catch_up()
    site.back_up()
    assert len(site.files()) == merging.MANY + 2
    merged = site.files()[1]
    flip(merged, 90)                    # the small ones can stand in for it
    assert site.restored() == site.contents()
    flip(merged, 90)
    for path in site.files():
        os.utime(path, (0, time.time() - merging.GRACE))
    with Directory(str(site.folder)).reading():
        site.back_up()
    assert len(site.files()) == merging.MANY + 2
    site.back_up()
    assert len(site.files()) == 2
    assert {tid: site.restored('--at', hex(tid)) for tid in states} == states
    site.refused('--at', hex(lost))


def later(site: Site, days: int, tid_days: int | None = None) -> State:
    """Return the state so many days later by the local clock, and by the tids."""
    state = BackupClient('test', site.storage).read_state()
    return state._replace(time=state.time + days * DAY, last=tid_at(
        time_of(state.last) + (days if tid_days is None else tid_days) * DAY))


def copies_after_expiry(site: Site, days: int, tid_days: int | None = None) -> set[int]:
    with site.open().writing() as folder:
        list(remove_expired(folder, later(site, days, tid_days), 90 * DAY, site.said.append))
        return {branch.copy for branch in folder.branches}


def test_an_old_copy_goes_when_a_later_one_is_old_enough_and_whole(site: Site) -> None:
    three_files(site)
    assert copies_after_expiry(site, 1000) == {1}
    site.back_up('--full')
    assert copies_after_expiry(site, 89) == {1, 2}
    newer = site.files()[-1]
    flip(newer, 90)
    with pytest.raises(Damaged):
        copies_after_expiry(site, 91)
    assert len(site.files()) == 4
    flip(newer, 90)
    assert copies_after_expiry(site, 91) == {2}
    assert site.restored() == site.contents()


def test_one_wrong_clock_expires_nothing(site: Site) -> None:
    three_files(site)
    site.back_up('--full')
    assert copies_after_expiry(site, 365, 0) == copies_after_expiry(site, 0, 365) == {1, 2}
    assert copies_after_expiry(site, 91) == {2}
    assert [path.name[:9] for path in site.folder.glob('*.extent')] == ['0000-0002']


def test_recent_transactions_stay_after_a_truncation_to_old_ones(site: Site) -> None:
    old = tid_at(time.time() - 200 * DAY)
    list(site.storage.import_transactions([[(old, ' ', b'', b'', b'', [(0, b'old', None)])]]))
    site.commit({0: b'recent'})
    site.back_up()
    site.truncate(old)
    site.back_up('--full')
    site.commit({0: b'new'})
    assert copies_after_expiry(site, 365, 0) == {1, 3}


@pytest.mark.parametrize('harmed', [2, 3], ids=['the replacement', 'the current one'])
def test_nothing_expires_before_it_was_read_back(site: Site, harmed: int) -> None:
    """Only a read of all frames shows this damage.  Copy 3 is too young to replace any."""
    def commit_days_ago(days: int) -> None:
        list(site.storage.import_transactions([[
            (tid_at(time.time() - days * DAY), ' ', b'', b'', b'', [(0, b'data', None)])]]))
    commit_days_ago(200)
    site.back_up()
    site.back_up('--full')
    commit_days_ago(1)
    site.back_up('--full')
    path = min(site.folder.glob('%04d-*' % harmed))
    flip(path, 90)
    before = site.files()
    with pytest.raises(Damaged):
        copies_after_expiry(site, 91, 0)
    assert site.files() == before
    flip(path, 90)
    assert copies_after_expiry(site, 91, 0) == {2, 3}


def test_a_copy_of_the_directory_that_was_cut_short(site: Site) -> None:
    first, *_ = three_files(site)
    site.back_up('--full')
    paths = sorted(path for path in site.folder.iterdir() if path.name not in ('lock', 'idle'))
    site.folder = site.directory / 'copy'
    site.folder.mkdir()
    for path in paths:
        fails('--check', site.folder)
        site.refused()
        shutil.copy(path, site.folder)
    succeeds('--check', site.folder)
    site.files()[-1].unlink()
    assert 'branch 2 is incomplete from its start' in fails('--check', site.folder)
    assert site.restored('--at', hex(first))[0][1] == b'0'
    assert 'new full backup' in site.back_up()
    succeeds('--check', site.folder)


def test_extents_do_not_pile_up_and_are_optional(site: Site) -> None:
    last = three_files(site)[-1]
    for path in site.folder.glob('*.extent'):
        os.utime(path, (0, time.time() - merging.GRACE))
    site.back_up()
    extent, = site.folder.glob('*.extent')
    assert '%016x' % last in extent.name
    extent.unlink()                     # as NEO 2.1 leaves a directory
    succeeds('--check', site.folder)
    assert '0 transactions added' in site.back_up() and extent.exists()


@pytest.mark.parametrize('typed, said', [
    ('F', 'specify -m and -c'), ('--list F --keep 9d', '--keep is not an option of --list'),
    ('F -m h:1 -c c --at 0x1', '--at is not an option of a backup'),
    ('F --to-filestorage Data.fs', '--to-filestorage is an option of --restore'),
    ('F -m h:1 -c c -n', 'give --keep'), ('F -m h:1 -c c -n --keep 9d', 'there is no backup in'),
    ('--restore F -m h:1 -c c -n', '--dry-run is not an option of --restore'),
    ('--restore F -m h:1 -c c --object 0x0', 'specify --at'), ('F --keep 90', 'not a period'),
    ('--restore F -m h:1 -c c --at 0x1 --object 0000000000000010', 'such as 0x1a2b'),
    ('F -m h:1 -c c --at 0x1 --object 0x1', 'an option of --restore'), ('F --keep 2m', 'weeks'),
    ('--list F', 'there is no backup in'), ('--check F/nothing', 'No such file')])
def test_what_is_refused(tmp_path: Path, typed: str, said: str) -> None:
    typed = typed.replace('F', str(tmp_path)).replace('h:1', str(closed_port()))
    assert said in fails(*typed.split())
