"""Only watching the backup's record shows that its writer is silent, whatever its date is."""
import json
import re
import shutil
from collections.abc import Callable, Iterator
from contextlib import closing
from pathlib import Path

import pytest

from ...cluster.table.blob_settings import url_of
from ...local import control
from ...restoring.places.interface import WRITER
from ...server.backups.backup_place import BackupPlace, InUse
from ...server.backups.right_to_write import HALF, SILENCE
from ...server.backups.writer import FIRST_NAME
from ...server.volume import Volume
from ..buckets import new_prefix, running
from ..daemons import wait_for
from ..forkserver import ROOT
from ..locations import located
from ..servers.garage import Garage
from .servers import Server, make_silent

# Garage accepts the requests of a machine whose clock is an hour ahead of its own.
CLOCK_AHEAD = '''import time
real = time.time
time.time = lambda: real() + 3600
'''


@pytest.fixture
def place(backup: Path, volume: Volume) -> Iterator[BackupPlace]:
    with closing(BackupPlace(located(backup), None, str(volume.path))) as place:
        yield place


def beat(backup: Path, number: int) -> None:
    """Write the record as one and the same writer does."""
    token = 'a' * HALF + str(number) * HALF
    (backup / WRITER).mkdir(exist_ok=True)
    (backup / WRITER / str(FIRST_NAME)).write_text(
        json.dumps({'site': 'site', 'beat': number, 'token': token, 'stopped': False}))


def test_a_new_token_shows_that_the_member_is_only_cut_off(place: BackupPlace,
                                                           backup: Path) -> None:
    beat(backup, 1)
    make_silent(backup)
    with pytest.raises(InUse, match='only cut off'):
        place.check_silent(lambda _: beat(backup, 2))


def test_a_place_without_a_record_is_not_watched(place: BackupPlace) -> None:
    place.check_silent(pytest.fail)
    place.check_unused(pytest.fail)


@pytest.mark.release
def test_a_restore_counts_the_time_for_which_its_server_has_seen_the_same_record(
        new_server: Callable[..., Server], backup: Path) -> None:
    beat(backup, 1)
    directory = str(new_server('volume', BACKUP=backup).start().directory)

    def has_watched() -> bool:
        watch = control.ask(directory, control.DESCRIBE)['watch']
        return bool(watch['record'] and watch['seconds'] > 2)

    def announced_seconds(next_beat: int) -> int:
        said = []

        def say(text: str) -> None:
            said.append(text)
            beat(backup, next_beat)
        with closing(BackupPlace(located(backup), None, directory)) as place, pytest.raises(InUse):
            place.check_unused(say)
        return int(re.findall(r'for (\d+) s', said[0])[0])

    wait_for(has_watched, 'the watch of the server')
    assert announced_seconds(next_beat=2) <= SILENCE - 2
    beat(backup, 3)
    assert announced_seconds(next_beat=4) > SILENCE - 2


@pytest.mark.release
def test_a_store_whose_clock_is_behind_lets_no_clone_or_restore_take_over(
        new_server: Callable[..., Server], tmp_path: Path) -> None:
    prefix = new_prefix(running(Garage))
    (tmp_path / 'key').write_text('0123456789abcdef' * 4)
    (tmp_path / 'sitecustomize.py').write_text(CLOCK_AHEAD)
    production, clone, empty = [
        new_server(name, BACKUP=url_of(prefix), ENCRYPTION_KEY=tmp_path / 'key',
                   AWS_ENDPOINT_URL=prefix.endpoint) for name in ('production', 'clone', 'empty')]
    for server in clone, empty:
        server.wrapper = ['env', 'PYTHONPATH=%s:%s' % (tmp_path, ROOT)]
    production.start().edit('page')
    production.wait_log('following cluster')
    production.stop()
    shutil.copytree(production.directory, clone.directory)
    production.start().wait_log('following cluster')

    clone.start().wait_status('outdated, or a copy')
    assert clone.refuses_applications()
    assert 'still writing' in empty.start().ctl('restore', '-y', status=1)
    production.wait_status('OK')
