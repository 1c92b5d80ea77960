"""Small files on a disk that fails the n-th sync or rename, and then loses power.  What has been
reported as saved stays, and so does what the next process has seen."""
import mmap
from contextlib import closing
from functools import partial
from pathlib import Path
from random import Random

from ..disk import replace_file
from ..master.leading.state import StateError
from ..runtime.daemon.statefile import StateFile
from ..server.backups.last_place import LastPlace, Sighting
from ..server.volume import CONF, DATABASE, STATE, UNCHECKED, WAS_SET_ASIDE, Volume
from .lossy_disk import LossyDisk, preloaded


def cut_power(disk: LossyDisk) -> None:
    disk.cut_power(Random(0), lost=disk.unsynced_names())


def save_terms(path: Path, count: int, known: mmap.mmap) -> None:
    with closing(StateFile(str(path))) as file:
        known[0] = (file.load() or {'term': 0})['term']
        for _ in range(count):
            file.save({'term': known[0] + 1})
            known[0] += 1


def fail_state_file(empty: LossyDisk) -> None:
    for number, failed in empty.cases():
        known = mmap.mmap(-1, 1)
        is_done = failed.run(partial(save_terms, failed.files / STATE, 3, known), StateError,
                             LOSSY_FAIL=str(number))
        assert is_done == (failed.failed() is None)
        for restarts in False, True:
            disk = failed.copy(failed.disk.with_name(str(restarts)))
            if restarts:
                assert disk.run(partial(save_terms, disk.files / STATE, 0, known), StateError)
            cut_power(disk)
            term = known[0]
            save_terms(disk.files / STATE, 0, found := mmap.mmap(-1, 1))
            assert found[0] >= term


def test_a_master_keeps_its_promises() -> None:
    preloaded(fail_state_file)


def fail_replacement(first: LossyDisk) -> None:
    (first.files / 'file').write_bytes(b'old')
    first.sync()
    for number, disk in first.cases():
        path = disk.files / 'file'
        is_done = disk.run(partial(replace_file, path, b'new'), OSError, LOSSY_FAIL=str(number))
        assert is_done == (disk.failed() is None)
        cut_power(disk)
        assert path.read_bytes() == (b'new' if is_done else b'old')


def test_a_file_is_replaced_completely_or_not_at_all() -> None:
    preloaded(fail_replacement)


def fail_last_place(empty: LossyDisk) -> None:
    sighting = Sighting('/backup', 'ab', 'tenure')

    def run_two_jobs(directory: Path) -> None:
        place = LastPlace(str(directory))
        place.remember(sighting)
        place.remember(sighting)
    for number, disk in empty.cases():
        assert disk.run(partial(run_two_jobs, disk.files), OSError, LOSSY_FAIL=str(number))
        cut_power(disk)
        assert LastPlace(str(disk.files)).sighting == sighting


def test_the_next_job_saves_the_place_of_the_backup() -> None:
    preloaded(fail_last_place)


def start(directory: Path) -> Volume:
    volume = Volume(str(directory))
    volume.open('main')
    volume.finish_moves()
    return volume


def restore(directory: Path) -> None:
    volume = start(directory)
    volume.set_aside()
    volume.forget_set_aside()
    volume.end_wait()
    volume.end_unchecked()


def marks_and_files(directory: Path) -> set[str]:
    """The text of WAS_SET_ASIDE is only a hint, and so is its draft."""
    paths = [path for path in directory.rglob('*') if WAS_SET_ASIDE + '~' not in path.name]
    return {str(path.relative_to(directory)) for path in paths}


def fail_volume(first: LossyDisk) -> None:
    for name in CONF, DATABASE, STATE, UNCHECKED:
        (first.files / name).write_text('site')
    first.sync()
    for number, disk in first.cases():
        if not disk.run(partial(restore, disk.files), OSError, LOSSY_FAIL=str(number)):
            assert disk.run(partial(start, disk.files), OSError)
        seen = marks_and_files(disk.files)
        cut_power(disk)
        assert marks_and_files(disk.files) == seen
        database, = disk.files.rglob(DATABASE)
        assert database.read_text() == database.with_name(STATE).read_text() == 'site'


def test_a_server_relies_only_on_durable_marks_and_moves() -> None:
    preloaded(fail_volume)
