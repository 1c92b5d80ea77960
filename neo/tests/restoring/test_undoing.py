"""The command that a restore prints to undo it, after that restore has failed."""
import shutil
from collections.abc import Iterator
from contextlib import ExitStack
from pathlib import Path

import pytest

from ..backup.installation import Installation, damage, file_of, question_in, undoing

pytestmark = pytest.mark.release


@pytest.fixture
def site(tmp_path: Path) -> Iterator[Installation]:
    with ExitStack() as stack:
        yield Installation(tmp_path, stack)


def test_the_printed_command_undoes_an_interrupted_restore_from_a_mirror(
        site: Installation) -> None:
    site.commit(b'monday')
    site.back_up()
    mirror = Path(shutil.copytree(site.folder, site.directory / 'mirror'))
    blob = mirror / file_of(site, b'monday').relative_to(site.folder)
    intact = blob.read_bytes()
    site.commit(b'tuesday')
    site.back_up()
    site.application().pack()
    today = site.contents()
    said = site.restore_in_place('--from=%s' % mirror, status=1, meanwhile=lambda: damage(blob))
    blob.write_bytes(intact)
    said = site.restore_in_place(*undoing(said), status=None)
    assert site.contents() == today, said


def test_a_printed_command_keeps_its_backup_during_an_unfinished_restore(
        site: Installation) -> None:
    monday = site.commit(b'monday')
    site.back_up()
    wednesday = site.commit(b'wednesday')
    site.back_up()
    name = file_of(site, b'wednesday').relative_to(site.folder)
    site.replace()
    site.restore_in_place('--at=%#x' % monday)
    site.commit(b'friday')
    site.back_up()
    site.commit(b'saturday')
    wanted = site.contents()
    undo = undoing(site.restore_in_place())

    blob, = site.folder.glob('earlier-*/%s' % name)
    intact = blob.read_bytes()
    site.restore_in_place('--at=%#x' % wednesday, status=1, meanwhile=lambda: damage(blob))
    blob.write_bytes(intact)
    said = site.restore_in_place(*undo)
    assert site.contents() == wanted, question_in(said)
