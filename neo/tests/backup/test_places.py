"""Which backup in the site's directory is the latest, after the loss of one or more clusters."""
from contextlib import closing
from pathlib import Path
from typing import Any

import pytest

from ...backup.access import Access
from ...backup.store.directory import Directory
from ...restoring.backups import Backups
from ...restoring.copier import Copier
from ...restoring.in_place.point import Chooser
from ...restoring.places import earlier_than
from ...restoring.places.directory import SiteDirectory
from ...restoring.request import RestoreRequest
from ..locations import located
from ..rights import make_unknown
from .handmade import add, summary
from .watched import console_for


def back_up(path: Path, cluster_id: bytes, last: int, **fields: Any) -> None:
    with Directory(str(path)).writing() as folder:
        add(folder, summary(0, last, cluster_id=cluster_id, **fields))


def test_the_latest_complete_backup_counts(tmp_path: Path) -> None:
    site = SiteDirectory(located(tmp_path), Access())
    back_up(tmp_path, b'z is the first', 10)
    first = site.set_aside(b'second')
    assert site.latest() == first
    back_up(tmp_path, b'second', 20)
    assert site.latest() == located(tmp_path)

    second = site.set_aside(b'third')
    assert site.latest() == second != first
    back_up(tmp_path, b'third', 5, complete=False)
    assert site.latest() == second


def test_a_backup_on_a_failing_disk_does_not_pass_for_none(tmp_path: Path) -> None:
    make_unknown(tmp_path / 'backup')
    with pytest.raises(OSError, match='too long'):
        SiteDirectory(located(tmp_path / 'backup'), Access()).is_foreign(b'new')


def test_an_earlier_backup_on_a_failing_disk_does_not_hide_the_current_one(tmp_path: Path) -> None:
    back_up(tmp_path, b'current', 10)
    make_unknown(tmp_path / 'earlier-11111111')
    site = SiteDirectory(located(tmp_path), Access())
    assert site.newest() is None
    assert site.latest() == located(tmp_path)


def test_an_older_backup_does_not_stand_in_for_one_on_a_failing_disk(tmp_path: Path) -> None:
    back_up(tmp_path / 'earlier-00000000', b'older', 10)
    make_unknown(tmp_path / 'earlier-11111111')
    with pytest.raises(OSError, match='earlier-11111111'):
        SiteDirectory(located(tmp_path), Access()).latest()


def test_finishing_a_move_leaves_the_own_backup_in_place(tmp_path: Path) -> None:
    site = SiteDirectory(located(tmp_path), Access())
    back_up(tmp_path / 'moving-01234567', b'lost', 10)
    back_up(tmp_path, b'new', 20)
    assert site.set_aside(b'new') == located(tmp_path / 'earlier-01234567')
    assert site.latest() == located(tmp_path)


def test_earlier_clusters_are_ordered_by_their_last_backups(tmp_path: Path) -> None:
    """The second one was restored to an earlier point, and has never committed."""
    first = tmp_path / 'earlier-ffffffff'
    second = tmp_path / 'earlier-00000000'
    back_up(first, b'first', 20, time=1.0)
    back_up(second, b'second', 10, time=2.0)
    assert earlier_than(located(tmp_path), Access()) == [located(first), located(second)]
    assert earlier_than(located(second), Access()) == [located(first)]
    assert earlier_than(located(first), Access()) == []


def test_the_backup_of_another_site_is_no_earlier_cluster(tmp_path: Path) -> None:
    back_up(tmp_path / 'earlier-00000000', b'lost', 10)
    back_up(tmp_path / 'earlier-11111111', b'foreign', 20, cluster='other')
    back_up(tmp_path, b'new', 30)
    with closing(Backups(Access(), console_for(print))) as backups:
        catalog = backups.catalog(located(tmp_path), with_earlier=True)
        assert [backup.cluster_id for backup in catalog] == [b'lost', b'new']


def test_a_point_that_is_found_again_keeps_the_side_of_its_settings(tmp_path: Path) -> None:
    back_up(tmp_path, b'cluster', 10)
    console = console_for(print)
    with closing(Backups(Access(), console)) as backups:
        copier = Copier(RestoreRequest(), backups, None, console)
        borrowed = copier.choose(located(tmp_path)).on_side(2)
        assert Chooser(located(tmp_path), copier, None, float).again(borrowed).branch.side == 2
