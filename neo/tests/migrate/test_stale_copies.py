"""Which histories make a copy stale.  test_handover.py has the consequences in a cluster."""
from collections.abc import Iterable
from contextlib import closing
from pathlib import Path

import pytest
from ZODB.Connection import TransactionMetaData
from ZODB.FileStorage import FileStorage
from ZODB.utils import p64

from ...copying.filestorage.target import FileTarget
from ...copying.stale_copies import is_stale
from .endpoints import file_source, quiet_console


class Imported(FileTarget):

    def ends_with_import(self) -> bool:
        return True


def commit(path: Path, tids: Iterable[int]) -> str:
    with closing(FileStorage(str(path))) as storage:
        for tid in tids:
            metadata = TransactionMetaData()
            storage.tpc_begin(metadata, p64(tid))
            storage.restore(p64(tid), p64(tid), b'data', '', None, metadata)
            storage.tpc_vote(metadata)
            storage.tpc_finish(metadata)
    return str(path)


@pytest.mark.parametrize('ours, theirs, kind, expected', [
    ([1, 2, 3], [1, 2], FileTarget, True),
    ([1, 3], [1, 2], Imported, True),
    ([1, 3], [1, 2], FileTarget, False),
    ([1, 2], [1, 2], Imported, False),
    ([1], [1, 2], Imported, False),
    ([1], [], Imported, False),
    ([3], [1, 2], Imported, False),
    ([1, 2, 5], [1, 3], Imported, False),
], ids=['moved on', 'packed', 'used', 'equal', 'gone back', 'empty', 'younger', 'forked'])
def test_histories(ours: list[int], theirs: list[int], kind: type[FileTarget], expected: bool,
                   tmp_path: Path) -> None:
    with (closing(file_source(commit(tmp_path / 'Data.fs', ours), None)) as source,
          closing(kind(commit(tmp_path / 'Copy.fs', theirs), None, quiet_console())) as target):
        assert is_stale(source, target) == expected
        assert not source.cursor.position
