"""A writer can refuse to put new files where all earlier ones have vanished."""
from pathlib import Path

import pytest

from neo.backup.store.directory import Directory
from neo.backup.store.errors import BackupError

from .handmade import add, summary


@pytest.mark.parametrize('vanished', ['*', '*.neobackup'])
def test_no_file_takes_the_place_of_those_that_have_vanished(folder: Directory,
                                                             vanished: str) -> None:
    seen = []

    def watch(has_backup: bool) -> None:
        if seen and not has_backup:
            raise BackupError('vanished')
        seen.append(has_backup)

    folder.watch = watch
    add(folder, summary(0, 10))
    assert seen == [True]
    folder.record_extent()
    for path in Path(folder.path).glob(vanished):
        if path.is_file():
            path.unlink()
    with pytest.raises(BackupError, match='vanished'):
        add(folder, summary(10, 20))
    with pytest.raises(BackupError, match='vanished'):
        folder.refresh()
    assert not list(Path(folder.path).glob('*.neobackup'))
