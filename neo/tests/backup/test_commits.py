"""Finding a transaction or a record in a branch of a backup."""
from collections.abc import Iterator
from contextlib import ExitStack
from pathlib import Path

import pytest

from ...backup.store.commits import has_any_record, last_tid
from .installation import Installation

pytestmark = pytest.mark.release


@pytest.fixture
def site(tmp_path: Path) -> Iterator[Installation]:
    with ExitStack() as stack:
        yield Installation(tmp_path, stack)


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
