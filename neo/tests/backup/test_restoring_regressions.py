"""Restores beside damage that does not concern them, and across a lost disk."""
from collections.abc import Iterator
from contextlib import ExitStack
from pathlib import Path

import pytest

from ...backup.store.commits import has_any_record, last_tid
from ...cluster.ids import moment
from .installation import Installation, damage, file_of, question_in, undoing

pytestmark = pytest.mark.release


@pytest.fixture
def site(tmp_path: Path) -> Iterator[Installation]:
    with ExitStack() as stack:
        yield Installation(tmp_path, stack)


def now(site: Installation) -> str:
    return '--at=%s' % moment(int(site.application().idle_moment(), 16))


def test_a_lookup_reads_no_file_after_its_point(site: Installation) -> None:
    monday = site.commit(b'monday')
    tuesday = site.commit(b'tuesday')
    site.back_up()
    earlier = set(site.folder.glob('*.neobackup'))
    site.commit(b'wednesday')
    site.back_up()
    later, = set(site.folder.glob('*.neobackup')) - earlier
    with site.application().open().reading() as folder:
        branch, = folder.branches
        later.unlink()
        assert last_tid(folder, branch, monday) == monday
        assert last_tid(folder, branch, tuesday) == tuesday


def test_a_later_cluster_that_lacks_a_blob_does_not_supply_the_state(site: Installation) -> None:
    site.commit(b'monday')
    at, wanted = now(site), site.contents()
    site.commit(b'tuesday')
    site.back_up()
    blob = file_of(site, b'monday')
    intact = damage(blob)
    site.replace()
    site.restore_in_place('--lost-blobs')
    site.back_up()
    earlier, = site.folder.glob('earlier-*')
    (earlier / blob.relative_to(site.folder)).write_bytes(intact)
    said = site.restore_in_place(at)
    assert site.contents() == wanted, said


def test_only_a_record_that_is_there_can_lack_its_blob(site: Installation) -> None:
    site.commit(b'monday')
    site.back_up()
    tuesday = site.commit(b'tuesday')
    site.back_up()
    plain, blob, collected = 0, 1, 7
    with site.application().open().reading() as folder:
        branch, = folder.branches
        assert has_any_record(folder, branch, {(tuesday, plain)})
        assert not has_any_record(folder, branch, {(tuesday, blob), (tuesday, collected)})
        assert not has_any_record(folder, branch, set())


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
