"""After a failed sync, the log may have the only durable copy of pages that were checkpointed."""
from contextlib import closing
from functools import partial

import pytest

from neo.storage.engine.interface import EngineError
from neo.storage.engine.sqlite.sqlite import SqliteEngine

from ..lossy_disk import LossyDisk, preloaded
from .writer import write

NAME = 'data.sqlite'


def fail_once_and_close(disk: LossyDisk, is_shared: bool) -> None:
    with closing(SqliteEngine(str(disk.files / NAME), 0, is_shared)) as engine:
        write(engine, 1)
        disk.fail()
        with pytest.raises(EngineError):
            write(engine, 2)
        disk.fail(False)
        before = (disk.files / NAME).read_bytes()
    assert (disk.files / (NAME + '-wal')).stat().st_size
    assert (disk.files / NAME).read_bytes() == before


def check_close(disk: LossyDisk, mode: str) -> None:
    SqliteEngine(str(disk.files / NAME), 0).close()
    disk.sync()
    assert disk.run(partial(fail_once_and_close, disk, mode == 'shared'), EngineError)


@pytest.mark.parametrize('mode', ['shared', 'private'])
def test_the_close_runs_no_checkpoint_although_the_disk_works_again(mode: str) -> None:
    preloaded(check_close, mode)
