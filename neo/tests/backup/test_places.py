"""Which backup in the site's directory is the latest, after the loss of one or more clusters."""
from pathlib import Path
from typing import Any

from ...backup.store.directory import Directory
from ...restoring.places import SiteDirectory
from .handmade import add, summary


def back_up(path: Path, cluster_id: bytes, last: int, **fields: Any) -> None:
    with Directory(str(path)).writing() as folder:
        add(folder, summary(0, last, cluster_id=cluster_id, **fields))


def test_the_latest_complete_backup_counts(tmp_path: Path) -> None:
    site = SiteDirectory(str(tmp_path), None)
    back_up(tmp_path, b'z is the first', 10)
    first = site.set_aside(b'second')
    assert site.latest() == first
    back_up(tmp_path, b'second', 20)
    assert site.latest() == str(tmp_path)

    second = site.set_aside(b'third')
    assert site.latest() == second != first
    back_up(tmp_path, b'third', 5, complete=False)
    assert site.latest() == second


def test_finishing_a_move_leaves_the_own_backup_in_place(tmp_path: Path) -> None:
    site = SiteDirectory(str(tmp_path), None)
    back_up(tmp_path / 'moving-01234567', b'lost', 10)
    back_up(tmp_path, b'new', 20)
    assert site.set_aside(b'new') == str(tmp_path / 'earlier-01234567')
    assert site.latest() == str(tmp_path)
