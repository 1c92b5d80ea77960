"""A member that sees its cluster down watches the backup's record before a restore."""
import json
from collections.abc import Iterator
from contextlib import closing
from pathlib import Path

import pytest

from ...restoring.places.interface import WRITER
from ...server.backup_place import BackupPlace, InUse
from ...server.right_to_write import HALF
from ...server.volume import Volume
from ...server.writer import FIRST_NAME
from .servers import make_silent


@pytest.fixture
def place(backup: Path, volume: Volume) -> Iterator[BackupPlace]:
    with closing(BackupPlace(str(backup), None, str(volume.path))) as place:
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
    with pytest.raises(InUse, match='only cut off'):
        place.check_silent(lambda _: beat(backup, 2))


def test_a_writer_that_has_long_been_silent_is_not_waited_for(place: BackupPlace,
                                                              backup: Path) -> None:
    said: list[str] = []
    place.check_silent(said.append)
    beat(backup, 1)
    make_silent(backup)
    place.check_silent(said.append)
    assert not said
