"""What moves in a site's directory: only its own files, and a new cluster's apart from those of a
lost one that were fetched later."""
import os
import shutil
import sys
from collections.abc import Callable
from contextlib import ExitStack, closing, suppress
from itertools import count
from pathlib import Path
from typing import Any

import pytest

from ...backup.access import Access
from ...backup.own_files import is_own
from ...backup.store.contents import BLOBS, PIECE
from ...backup.store.decisions import Decision
from ...backup.store.directory import SETTINGS, Directory
from ...backup.store.overlap import SQLITE, refuse_any_blobs
from ...protocol.limits import MiB
from ...protocol.types import RestoreEnd
from ...restoring.in_place.fetched_backup import separate_clusters
from ...restoring.places import mixture
from ...restoring.places.directory import SiteDirectory
from ..advice import advised
from ..backup.handmade import add, fetch, summary
from ..backup.installation import Installation, options_in, question_in
from ..backup.sites import fails, succeeds
from ..full_disk import SmallDisk
from ..locations import located
from ..server.servers import files_of

LOST = {'cluster_id': b'lost', 'history': b'of lost'}
NEW = {'cluster_id': b'new!', 'history': b'of new'}
REPLACED = 'replaced-' + b'new!'.hex()


def back_up(path: Path, first: int, *ends: int, **fields: Any) -> None:
    """The cluster's transactions begin with `first`."""
    with Directory(str(path)).writing() as folder:
        for after, last in zip([0, *ends], ends):
            add(folder, summary(after, last, first=max(first, after + 1) * (after < last),
                                **fields), [])
            folder.record_extent()


def place_at(path: Path) -> SiteDirectory:
    return SiteDirectory(located(path), Access())


def own_files(path: Path) -> set[str]:
    return set(filter(is_own, os.listdir(path)))


def mix(tmp_path: Path) -> tuple[Path, set[str], set[str]]:
    """Return the place, and the names of the lost cluster and of the new one."""
    place, vault = tmp_path / 'place', tmp_path / 'vault'
    back_up(vault, 1, 10, 20, **LOST)
    back_up(place, 100, 110, 120, 130, 130, **NEW)
    with Directory(str(place)).writing() as folder:
        folder.decisions.add(Decision((1,), {}, 0.0, 120))
        folder.timelines.add((), [RestoreEnd(b'of new', 100, 100, bytes(16))])
    damaged, = place.glob('*-%016x-%016x.neobackup' % (110, 120))
    damaged.write_bytes(b'torn')
    new = own_files(place)
    fetch(vault, place)
    return place, own_files(vault), new


# -- other files ----------------------------------------------------------------------------------
def test_only_the_files_of_the_backup_are_set_aside(tmp_path: Path) -> None:
    back_up(tmp_path, 1, 10, 10, **LOST)
    own = own_files(tmp_path)
    for name in '.snapshot/hourly', 'moving-pictures', 'writer':
        (tmp_path / name).mkdir(parents=True)
    for name in 'site.pg_dump', '0000-notes', 'clock.txt', 'cluster.pin':
        (tmp_path / name).touch()
    (tmp_path / 'users.sqlite').write_bytes(SQLITE)
    others = set(os.listdir(tmp_path)) - own

    earlier = place_at(tmp_path).set_aside(b'new!')
    assert earlier and set(os.listdir(earlier.path)) == own > {SETTINGS}
    assert set(os.listdir(tmp_path)) == others | {Path(earlier.path).name}
    assert not place_at(tmp_path).is_moving()
    refuse_any_blobs(Directory(str(tmp_path)).medium)   # the next backup may begin beside them


# -- two clusters ---------------------------------------------------------------------------------
def test_each_cluster_gets_its_own_files(tmp_path: Path) -> None:
    place, lost, new = mix(tmp_path)
    assert place_at(place).separate() == [located(place / REPLACED)]
    assert (own_files(place), own_files(place / REPLACED)) == (lost, new)
    with Directory(str(place)).reading() as folder:
        assert folder.current and folder.current.last == 20 and not folder.current.problem
    assert place_at(place).separate() == []


def test_the_records_of_the_lost_cluster_stay(tmp_path: Path) -> None:
    """It has lived on after the new one began."""
    place, vault = tmp_path / 'place', tmp_path / 'vault'
    back_up(vault, 1, 10, 105, 105, 200, **LOST)
    with Directory(str(vault)).writing() as folder:
        folder.decisions.add(Decision((1,), {}, 0.0, 10))
        folder.timelines.add((), [RestoreEnd(b'of lost', 5, 5, bytes(16))])
    next(vault.glob('*-%016x.neobackup' % 200)).write_bytes(b'torn')
    back_up(place, 100, 110, **NEW)
    fetch(vault, place)
    place_at(place).separate()
    assert own_files(place) == own_files(vault)


def test_the_records_of_any_time_of_the_new_cluster_move(tmp_path: Path) -> None:
    """One is at its first transaction, and the other of only its second timeline."""
    place, vault = tmp_path / 'place', tmp_path / 'vault'
    back_up(vault, 1, 10, **LOST)
    back_up(place, 100, 100, **NEW)
    with Directory(str(place)).writing() as folder:
        add(folder, summary(100, 110, cluster_id=b'new!', history=b'second'), [])
        folder.timelines.add((), [RestoreEnd(b'second', 100, 100, bytes(16))])
    fetch(vault, place)
    place_at(place).separate()
    assert own_files(place) == own_files(vault)


def test_a_name_of_both_clusters_costs_no_transaction(tmp_path: Path) -> None:
    place, vault = tmp_path / 'place', tmp_path / 'vault'
    for path, fields in (vault, LOST), (place, NEW):
        back_up(path, 0, 0, **fields)   # only the settings
    back_up(vault, 1, 10, **LOST)
    fetch(vault, place)
    assert place_at(place).separate() == [located(place / REPLACED)]
    with Directory(str(place)).reading() as folder:
        assert folder.current and folder.current.last == 10 and not folder.current.problem


def test_earlier_replaced_data_stays_apart(tmp_path: Path) -> None:
    place, _, new = mix(tmp_path)
    (place / REPLACED).mkdir()
    assert place_at(place).separate() == [located(place / (REPLACED + '.2'))]
    assert own_files(place / (REPLACED + '.2')) == new


@pytest.mark.parametrize('case', ['one', 'restored', 'three', 'other site', 'brought back'])
def test_nothing_moves_unless_it_is_clear_which_cluster_is_new(tmp_path: Path, case: str) -> None:
    place = tmp_path / 'place'
    back_up(place, 1, 10, 20, **LOST)
    others: dict[str, list[tuple[int, dict[str, Any]]]] = {
        'one': [], 'restored': [(1, NEW)], 'brought back': [(100, NEW)],
        'three': [(100, NEW), (200, {'cluster_id': b'third'})],
        'other site': [(100, {**NEW, 'cluster': 'other'})]}
    for first, fields in others[case]:
        back_up(tmp_path / str(first), first, first + 50, **fields)
        fetch(tmp_path / str(first), place)
    if case == 'brought back':
        (place / ('earlier-' + b'lost'.hex())).mkdir()
    before = files_of(place)
    assert place_at(place).separate() == []
    assert files_of(place) == before


class Killed(BaseException):
    pass


def killed_before(number: int, work: Callable[[], object]) -> bool:
    """End the work before that many changes of names.  Return whether it had so many."""
    changes = count()

    def watch(frame: object, event: str, function: object) -> None:
        if event == 'c_call' and function in (os.rename, os.mkdir) and next(changes) == number:
            raise Killed

    with suppress(Killed), ExitStack() as stack:
        stack.callback(sys.setprofile, sys.getprofile())
        sys.setprofile(watch)
        work()
        return False
    return True


def test_the_separation_resumes_after_any_step(tmp_path: Path) -> None:
    for number in count():
        place, lost, new = mix(tmp_path / str(number))
        site = place_at(place)
        if not killed_before(number, site.separate):
            break
        assert site.mixture() or site.is_separating()
        site.separate()
        assert (own_files(place), own_files(place / REPLACED)) == (lost, new)
    assert number > len(new)


def test_a_restore_finishes_a_separation_whose_files_have_all_moved(tmp_path: Path) -> None:
    place, _, new = mix(tmp_path)
    place_at(place).separate()
    (place / REPLACED).rename(place / REPLACED.replace('replaced', 'separating'))
    said: list[str] = []
    assert separate_clusters(place_at(place), said.append, is_preview=False)
    assert own_files(place / REPLACED) == new and REPLACED in said[0]


@pytest.mark.parametrize('is_preview', [False, True])
def test_a_restore_leaves_any_other_place_alone(tmp_path: Path, is_preview: bool) -> None:
    back_up(tmp_path, 1, 10, **LOST)
    assert place_at(tmp_path / 'missing').mixture() is None
    for place in tmp_path, tmp_path / 'missing':
        assert separate_clusters(place_at(place), pytest.fail, is_preview,
                                 pause=lambda: pytest.fail('the backup was paused'))


@pytest.mark.parametrize('ends', [(0, 110), (120, 130)])
def test_a_damaged_file_goes_with_its_neighbors(tmp_path: Path, ends: tuple[int, int]) -> None:
    place, vault = tmp_path / 'place', tmp_path / 'vault'
    back_up(vault, 1, 10, **LOST)
    back_up(place, 100, 110, 120, 130, **NEW)
    next(place.glob('*-%016x-%016x.neobackup' % ends)).write_bytes(b'torn')
    fetch(vault, place)
    place_at(place).separate()
    assert own_files(place) == own_files(vault)


def test_the_first_file_of_the_lost_cluster_may_be_damaged(tmp_path: Path) -> None:
    place, lost, _ = mix(tmp_path)
    next(place.glob('*-%016x-%016x.neobackup' % (0, 10))).write_bytes(b'torn')
    place_at(place).separate()
    assert own_files(place) == lost


def test_a_blob_is_copied_where_it_cannot_be_linked(tmp_path: Path) -> None:
    data = os.urandom(PIECE + 1)
    with closing(SmallDisk(tmp_path / 'other disk', PIECE + MiB)):
        (tmp_path / 'other disk/blob').write_bytes(data)
        mixture._link(Directory(str(tmp_path)), 'other disk/blob', tmp_path / 'below/copy')
    assert (tmp_path / 'below/copy').read_bytes() == data


def test_a_failed_copy_leaves_no_file(tmp_path: Path) -> None:
    with pytest.raises(FileNotFoundError):
        mixture._copy(Directory(str(tmp_path)), 'missing', 'copy')
    assert not os.listdir(tmp_path)


# -- an installation ------------------------------------------------------------------------------
@pytest.mark.parametrize('from_vault', [False, pytest.param(True, marks=pytest.mark.release)])
def test_a_backup_that_was_fetched_after_the_deploy_is_restored(tmp_path: Path,
                                                                from_vault: bool) -> None:
    with ExitStack() as stack:
        site = Installation(tmp_path, stack)
        site.commit(b'both')
        site.commit(b'production')
        production = site.contents()
        site.back_up()
        vault = site.folder.rename(tmp_path / 'vault')
        site.replace()
        site.commit(b'both')
        site.commit(b'a new site')
        site.back_up()
        fetch(vault, site.folder)
        mixed = files_of(site.folder)

        advice = advised(fails(site.folder, '-f', site.conf),
                         'site into it, run `neoctl restore --in-place`')
        assert 'would first move' in site.restore_in_place('--dry-run')
        assert files_of(site.folder) == mixed
        source = ['--from', str(vault)] if from_vault else []
        said = site.restore_in_place(*options_in(advice), *source)
        assert question_in(said) and site.contents() == production

        replaced, = site.folder.glob('replaced-*')
        earlier, = site.folder.glob('earlier-*')
        site.back_up()
        for backup in replaced, earlier, site.folder:
            assert 'nothing is damaged' in succeeds('--check', backup)
        # A name that `is_own` does not know would stay behind at the next restore.
        assert set(os.listdir(site.folder)) - own_files(site.folder) == {
            'lock', replaced.name, earlier.name}


@pytest.mark.release
def test_a_fetched_backup_may_have_begun_after_that_of_the_cluster(tmp_path: Path) -> None:
    """A spare machine is older than the site that it replaces."""
    (tmp_path / 'lost').mkdir()
    with ExitStack() as stack, ExitStack() as lost_stack:
        site = Installation(tmp_path, stack)
        site.commit(b'a trial')
        site.back_up()
        site.stop_applications()
        lost = Installation(tmp_path / 'lost', lost_stack)
        lost.commit(b'production')
        production = lost.contents()
        lost.back_up()
        fetch(lost.folder, site.folder)

        advice = advised(site.restore_in_place(),
                         'have fetched, run `neoctl restore --in-place --from %s`')
        site.restore_in_place(*options_in(advice))
        assert site.contents() == production


@pytest.mark.release
@pytest.mark.parametrize('lacks_blobs', [False, True])
def test_both_clusters_keep_their_blobs(tmp_path: Path, lacks_blobs: bool) -> None:
    with ExitStack() as stack:
        site = Installation(tmp_path, stack)
        site.commit(b'both')
        site.back_up()
        vault = site.folder.rename(tmp_path / 'vault')
        site.replace()
        site.commit(b'both')
        site.commit(b'a new site')
        site.back_up()
    if lacks_blobs:
        shutil.rmtree(site.folder / BLOBS)
    fetch(vault, site.folder)
    replaced, = place_at(site.folder).separate()
    assert 'nothing is damaged' in succeeds('--check', site.folder)
    if not lacks_blobs:
        assert 'nothing is damaged' in succeeds('--check', replaced)
    links = [path for path in Path(replaced.path, BLOBS).rglob('*') if path.is_file()]
    assert links and all(path.stat().st_nlink == 2 for path in links)
