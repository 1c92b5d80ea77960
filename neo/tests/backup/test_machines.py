"""When a cluster counts as being where it was at its last backup."""
import pytest

from neo.backup.saving.machines import is_same_place
from neo.backup.store.directory import Directory

from .handmade import add, summary


@pytest.mark.parametrize('before, now, expected', [
    ('job1 db1:1 db2:1', 'job2 db2:1 db3:1', True),
    ('db1 db1:1', 'db1 db1:2', False),
    ('db1 127.0.0.1:1', 'db1 127.0.0.1:1', True),
    ('db1 127.0.0.1:1 [::1]:1', 'copy 127.0.0.1:1 [::1]:1', False),
    ('', 'db1 db1:1', False)])
def test_the_same_place(folder: Directory, before: str, now: str, expected: bool) -> None:
    add(folder, summary(0, 1, hosts=tuple(before.split())))
    assert is_same_place(folder.branches[0], tuple(now.split())) == expected
