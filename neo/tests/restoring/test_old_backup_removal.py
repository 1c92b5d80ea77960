"""Removing a backup that a site has left behind: what keeps it, and what an interruption leaves."""
import shutil
import sys
from collections.abc import Callable
from itertools import count
from pathlib import Path
from typing import Any

import pytest

from ...backup.access import Access
from ...backup.medium.local import LocalMedium
from ...backup.retention import removal
from ...backup.store.directory import Directory
from ...backup.store.errors import BackupError, Busy
from ...cli.confirmation import Declined
from ...cli.console import Console, Stop
from ...cli.progress import Progress
from ...restoring.old_backup_removal import OldBackupRemoval
from ...restoring.places import place_at
from ...server.backups.old_backup_watch import OldBackupWatch
from ...server.backups.old_backups import OldBackups
from ..backup.handmade import add, corrupt, summary
from ..locations import located
from ..server.servers import files_of

LOST, NEW, LATER = b'lost' * 4, b'new!' * 4, b'next' * 4
EARLIER = 'earlier-' + LOST[:4].hex()
PLAIN = Access()


def back_up(location: object, cluster_id: bytes, *ends: int, access: Access = PLAIN,
            **fields: Any) -> None:
    with access.opened(located(str(location))) as directory, directory.writing():
        for after, last in zip([0, *ends], ends):
            add(directory, summary(after, last, cluster_id=cluster_id, **fields))
        directory.record_extent()
        directory.medium.put('blobs/00/content', b'photo')


@pytest.fixture
def place(tmp_path: Path) -> Path:
    back_up(tmp_path / 'place', NEW, 3, 5)
    back_up(tmp_path / 'place' / EARLIER, LOST, 1, 2, 3)
    return tmp_path / 'place'


def removal_of(place: object, name: str = EARLIER, access: Access = PLAIN,
               site_cluster: Callable[[], bytes] = lambda: NEW) -> OldBackupRemoval:
    console = Console('neobackup', Progress(sys.stderr), Stop(), print, print, print, print)
    location = located(str(place))
    return OldBackupRemoval(place_at(location, access), location.child(name), site_cluster, console)


def refused(place: Path, why: str, meanwhile: Callable[[], object] = int, **options: Any) -> None:
    """Check that the old backup stays as it is at the question, except for a lock."""
    before = files_of(place)

    def confirm(loss: str) -> None:
        meanwhile()
        before.intersection_update(files_of(place))

    with pytest.raises(BackupError, match=why):
        removal_of(place, **options).run(confirm)
    assert files_of(place) >= before


def test_only_the_old_backup_goes_after_its_loss_was_named(place: Path) -> None:
    others = {name for name in files_of(place) if not name.startswith(EARLIER)}
    losses: list[str] = []
    removal_of(place).run(losses.append)
    loss, = losses
    assert str(place / EARLIER) in loss and 'Its last commit is 0x0000000000000003' in loss
    assert files_of(place) == others


def test_a_rest_without_transactions_names_no_commit(place: Path) -> None:
    for path in (place / EARLIER).glob('*.neobackup'):
        path.unlink()
    assert 'last commit' not in removal_of(place).loss()


def test_the_files_of_the_operator_stay(place: Path) -> None:
    (place / EARLIER / 'site.pg_dump').touch()
    removal_of(place).run(print)
    assert files_of(place / EARLIER) == {'site.pg_dump'}


def test_a_declined_question_changes_nothing(place: Path) -> None:
    def decline(loss: str) -> None:
        raise Declined

    before = files_of(place)
    with pytest.raises(Declined):
        removal_of(place).run(decline)
    assert files_of(place) == before


@pytest.mark.parametrize('name', ['', 'blobs', 'writer', 'moving-00000000', 'earlier-00000000',
                                  'earlier-11111111'])
def test_nothing_else_counts_as_an_old_backup(place: Path, name: str) -> None:
    back_up(place / 'moving-00000000', LOST, 1)
    (place / 'earlier-11111111').mkdir()
    with pytest.raises(BackupError, match='is not an old backup'):
        removal_of(place, name).loss()


@pytest.mark.parametrize('fields', [{'complete': False}, {'incomplete_after': 1}])
def test_it_stays_until_the_new_backup_is_complete(tmp_path: Path, fields: dict[str, Any]) -> None:
    back_up(tmp_path / EARLIER, LOST, 1)
    refused(tmp_path, 'no complete backup')
    back_up(tmp_path, NEW, 1, **fields)
    refused(tmp_path, 'no complete backup')


def test_the_backup_of_another_cluster_does_not_replace_it(place: Path) -> None:
    refused(place, 'no complete backup', site_cluster=lambda: LATER)


def test_it_stays_if_the_backup_in_use_is_damaged(place: Path) -> None:
    refused(place, 'has failed its check',
            lambda: corrupt(Directory(str(place)), summary(0, 3).name))


def test_it_stays_while_it_is_read_or_written(place: Path) -> None:
    old = Directory(str(place / EARLIER))
    for lock in old.reading, old.writing:
        with lock():
            refused(place, 'is using')


def test_it_stays_if_it_has_grown_since_the_question(place: Path) -> None:
    def grow() -> None:
        with Directory(str(place / EARLIER)).writing() as old:
            add(old, summary(3, 4, cluster_id=LOST))

    refused(place, 'has changed meanwhile', grow)


def test_the_site_is_asked_last_when_the_locks_are_held(place: Path) -> None:
    def site_cluster() -> bytes:
        try:
            with Directory(str(place / EARLIER)).alone():
                return NEW
        except Busy:
            raise BackupError('a restore has begun') from None

    refused(place, 'a restore has begun', site_cluster=site_cluster)


@pytest.mark.parametrize('name', ['', 'blobs'])
def test_no_link_is_followed(place: Path, name: str) -> None:
    shutil.rmtree(place / EARLIER / name)
    (place / EARLIER / name).symlink_to(place / name)
    refused(place, 'symbolic link')


class Interrupted(LocalMedium):
    """Removes only so many files.  It lists the newest first, as a bucket may delete them."""

    def __init__(self, path: Path, removals: int) -> None:
        super().__init__(str(path))
        self._left = removals
        self.durable: set[str] | None = None

    def names(self, folder: str = '') -> list[str]:
        return super().names(folder)[::-1]

    def publish(self, files: Any = (), folders: Any = ()) -> None:
        self.durable = set(self.names())

    def remove(self, name: str) -> None:
        if not self._left:
            raise KeyboardInterrupt
        self._left -= 1
        super().remove(name)


def test_no_interruption_leaves_a_point_in_time_and_a_repetition_finishes(place: Path) -> None:
    old = place / EARLIER
    whole = shutil.copytree(old, place.parent / 'whole')
    for removals in count(1):
        medium = Interrupted(old, removals)
        try:
            removal.remove(medium, int, int)
        except KeyboardInterrupt:
            assert medium.durable is not None and str(summary(0, 1).name) not in medium.durable
            assert str(summary(1, 2).name) in medium.durable     # a bucket deletes those in batches
        else:
            break
        directory = Directory(str(old))
        directory.inspect()
        assert not any(branch.files for branch in directory.branches)
        removal_of(place).run(print)
        assert not old.exists()
        shutil.copytree(whole, old)
    assert removals > 5 and not old.exists()


def test_progress_is_reported(place: Path) -> None:
    sizes: list[int] = []
    removal.remove(LocalMedium(str(place / EARLIER)), int, sizes.append)
    assert sizes[-1] > 0


def test_the_status_measures_each_once_and_notices_a_removal(place: Path, tmp_path: Path) -> None:
    known = OldBackups(tmp_path, place)
    watch = OldBackupWatch(place_at(located(place), Access()), known)
    assert watch.look(located(place))
    line, = known.lines(' -f conf')
    assert line.endswith('`neobackup --remove %s -f conf`' % (place / EARLIER))
    assert OldBackups(tmp_path, 'another place').lines() == []
    (place / EARLIER / 'blobs' / 'large').write_bytes(bytes(1 << 20))
    assert watch.look(located(place)) and known.lines(' -f conf') == [line]
    removal_of(place).run(print)
    assert not watch.look(located(place)) and known.lines() == []
