"""Moving the files of the nodes: never by halves, and with a way back."""
import os
import re
import subprocess
from contextlib import closing
from pathlib import Path

import pytest

from ...configuration.conf_syntax import UsageError
from ...local.control import CONF
from ...protocol.limits import MiB
from ...server.volume import (AWAITS_RESTORE, DAMAGED, DATABASE, DELETING, GROWING, MOVING,
                              PUT_BACK, RESERVE, RETURNING, STATE, WAS_SET_ASIDE, Volume,
                              how_to_return)
from ..full_disk import SmallDisk
from ..rights import make_unknown

LARGE = DATABASE + '-large'
SITE = {DATABASE: 'site', STATE: 'site', LARGE + '/1': 'site'}
COPY = {DATABASE: 'copy', DATABASE + '-wal': 'copy', STATE: 'copy'}


def write(directory: Path, files: dict[str, str]) -> None:
    for name, text in files.items():
        (directory / name).parent.mkdir(parents=True, exist_ok=True)
        (directory / name).write_text(text)


def files_of_nodes(directory: Path) -> dict[str, str]:
    found = {str(path.relative_to(directory)): path.read_text()
             for path in directory.rglob('*') if path.is_file()}
    return {name: text for name, text in found.items() if name.startswith((DATABASE, STATE))}


def follow(advice: str, program: str) -> None:
    command, = re.findall('`(%s [^`]*)`' % program, advice)
    subprocess.run(command, shell=True, check=True)


@pytest.fixture
def volume(tmp_path: Path) -> Volume:
    write(tmp_path / 'a volume', {**SITE, CONF: '', 'notes.txt': 'mine'})
    return Volume(str(tmp_path / 'a volume'))


@pytest.mark.parametrize('name, question', [
    (DATABASE, 'has_database'), (AWAITS_RESTORE, 'awaits_restore'), (DAMAGED, 'is_damaged'),
    (WAS_SET_ASIDE, 'was_set_aside'), (GROWING, 'is_growing')])
def test_a_failing_volume_does_not_pass_for_an_empty_one(volume: Volume, name: str,
                                                         question: str) -> None:
    make_unknown(volume.path / name)
    with pytest.raises(OSError, match=name):
        getattr(volume, question)


def test_only_the_files_of_the_nodes_are_set_aside(volume: Volume) -> None:
    assert not volume.why_emptied(has_backup=True)
    write(volume.path, {RESERVE: 'no data'})
    assert volume.size_of_reserve()
    aside = Path(volume.set_aside())
    assert files_of_nodes(aside) == SITE and not files_of_nodes(volume.path)
    assert sorted(os.listdir(aside)) == [STATE, DATABASE, LARGE]
    assert volume.awaits_restore and volume.was_set_aside and not volume.is_being_set_aside
    assert 'They are in %s.' % aside in volume.why_emptied(has_backup=True)
    assert 'its backup again' not in volume.why_emptied(has_backup=True)
    assert 'its backup again' in volume.why_emptied(has_backup=False)


@pytest.mark.parametrize('keeps', [True, False])
def test_the_copies_that_an_operator_has_made_stay(volume: Volume, keeps: bool) -> None:
    own = [DATABASE + suffix for suffix in (
        '-wal', '-shm', '-journal', '-rewrite', '-rewrite-journal', '.0123456789abcdef.new',
        '.rescued-20270101-120000', '.overwritten-20270101-120000-wal')]
    own += [STATE + suffix for suffix in ('.lock', '.new', '.former')]
    write(volume.path, dict.fromkeys(own, ''))
    copies = {DATABASE + '.bak': 'x' * MiB, DATABASE + '.new': '', DATABASE + '-wal.orig': '',
              LARGE + '.old/1': '', STATE + '.1': ''}
    write(volume.path, copies)
    assert volume.size_of_files() < MiB
    volume.set_aside(keeps)
    assert files_of_nodes(volume.path) == copies


def test_a_start_moves_nothing_by_itself(volume: Volume) -> None:
    volume.finish_moves()
    assert files_of_nodes(volume.path) == SITE and not volume.kept_directories()


def test_a_second_attempt_does_not_hide_the_files_of_the_site(volume: Volume) -> None:
    first = volume.set_aside()
    write(volume.path, COPY)
    second = volume.set_aside()
    assert files_of_nodes(Path(first)) == SITE and files_of_nodes(Path(second)) == COPY
    assert 'They are in %s.' % first in volume.why_emptied(has_backup=True)


def test_the_newest_directory_is_named_for_a_restore_by_neo_2_8(volume: Volume) -> None:
    write(volume.path, {WAS_SET_ASIDE: '', 'set-aside-1/x': '', 'set-aside-2/x': ''})
    assert 'set-aside-2.' in volume.why_emptied(has_backup=True)


def test_deleting_spares_what_an_earlier_restore_has_kept(volume: Volume) -> None:
    earlier = Path(volume.set_aside())
    volume.end_wait()
    write(volume.path, COPY)
    assert volume.set_aside(keeps=False) == ''
    assert not files_of_nodes(volume.path) and not (volume.path / DELETING).exists()
    assert volume.kept_directories() == [earlier] and files_of_nodes(earlier) == SITE
    assert 'no longer on this volume' in volume.why_emptied(has_backup=True)


def test_a_failed_deletion_does_not_pass_for_kept_files(volume: Volume, tmp_path: Path) -> None:
    (tmp_path / 'elsewhere').mkdir()
    (volume.path / MOVING).symlink_to(tmp_path / 'elsewhere')       # `rmtree` refuses a link
    with pytest.raises(OSError, match='symbolic link|' + DELETING):
        volume.set_aside(keeps=False)
    assert not volume.kept_directories()


def test_a_start_finishes_an_interrupted_move_or_deletion(volume: Volume) -> None:
    write(volume.path / DELETING, COPY)
    (volume.path / MOVING).mkdir()
    (volume.path / STATE).rename(volume.path / MOVING / STATE)
    volume.finish_moves()
    aside, = volume.kept_directories()
    assert files_of_nodes(aside) == SITE and not (volume.path / DELETING).exists()


@pytest.mark.parametrize('present', [COPY, {}])
def test_the_advice_returns_to_the_files_and_deletes_none(volume: Volume,
                                                          present: dict[str, str]) -> None:
    volume.set_aside()
    write(volume.path, present)
    follow(volume.why_emptied(has_backup=True), 'mv')
    volume.finish_moves()
    assert files_of_nodes(volume.path) == SITE
    assert not volume.awaits_restore and not volume.was_set_aside
    kept = [files_of_nodes(path) for path in volume.kept_directories()]
    assert kept == ([present] if present else [])
    assert not (volume.path / RETURNING).exists()


def test_a_start_finishes_an_interrupted_return(volume: Volume) -> None:
    Path(volume.set_aside()).rename(volume.path / RETURNING)
    (volume.path / RETURNING / STATE).rename(volume.path / STATE)
    volume.finish_moves()
    assert files_of_nodes(volume.path) == SITE and not volume.awaits_restore


def test_a_directory_without_a_database_replaces_nothing(volume: Volume) -> None:
    (volume.path / PUT_BACK).mkdir()
    with pytest.raises(UsageError, match='rename or remove'):
        volume.finish_moves()
    assert files_of_nodes(volume.path) == SITE


def test_the_note_of_damage_stays_with_its_database(volume: Volume) -> None:
    assert not volume.is_damaged
    volume.note_damage()
    assert volume.is_damaged
    aside = Path(volume.set_aside())
    assert not volume.is_damaged
    follow(how_to_return(aside), 'mv')
    volume.finish_moves()
    assert volume.is_damaged


def test_the_size_counts_only_what_a_deletion_frees(volume: Volume, tmp_path: Path) -> None:
    write(tmp_path / 'elsewhere', {'1': 'x' * MiB})
    (volume.path / (DATABASE + '-wal')).symlink_to(tmp_path / 'elsewhere')
    write(volume.path, {'dump': 'x' * MiB})
    (volume.path / LARGE / '2').write_bytes(os.urandom(2 * MiB))
    assert 2 * MiB <= volume.size_of_files() < 3 * MiB


def test_a_mount_point_cannot_be_set_aside(volume: Volume, tmp_path: Path) -> None:
    volume = Volume(str(volume.path.rename(tmp_path / 'volume')))
    volume.check_movable()
    with closing(SmallDisk(volume.path / LARGE, MiB)):
        with pytest.raises(UsageError, match='is a mount point'):
            volume.check_movable()
