"""What the verification of a backup measures."""
from collections import Counter
from collections.abc import Iterator
from pathlib import Path

import pytest

from ...backup.store.directory import Directory
from ...backup.store.entries import CHUNK, METADATA, STORED, STORED_BLOB, Entry
from ...backup.store.errors import BackupError
from ...protocol.checksum import record_checksum
from ..backup.handmade import add, corrupt, summary
from .measuring import verification_of


def commit(tid: int, lengths: dict[int, int]) -> list[Entry]:
    records = [(STORED, oid, 0, record_checksum(bytes(length)), bytes(length), None)
               for oid, length in lengths.items()]
    return [(METADATA, tid, tid, ' ', b'', b'', b'', tuple(lengths)), *records]


@pytest.fixture
def directory(tmp_path: Path) -> Iterator[Directory]:
    with Directory(str(tmp_path)).writing() as directory:
        add(directory, summary(0, 2, format=3), commit(1, {0: 10, 1: 11}) + commit(2, {0: 20}))
        add(directory, summary(2, 4, format=3), commit(3, {0: 30}) + commit(4, {0: 40}))
        yield directory


def test_a_range_is_measured_without_reading_earlier_files(directory: Directory) -> None:
    branch, = directory.branches
    verification = verification_of(directory)
    assert verification.verify(branch, 3, '').records == Counter([10, 11, 20, 30])
    assert verification.verify(branch, 3, '', after=1).records == Counter([20, 30])
    corrupt(directory, branch.files[0].name)
    assert verification_of(directory).verify(branch, 4, '', after=2).records == Counter([30, 40])
    # The first verification has read that file already.
    assert verification.verify(branch, 4, '').records == Counter([10, 11, 20, 30, 40])
    with pytest.raises(BackupError):
        verification_of(directory).verify(branch, 4, '')


def test_a_state_has_only_the_latest_revisions(directory: Directory) -> None:
    size = verification_of(directory).state_size(directory.branches[0], 3)
    assert size.records == Counter([11, 30])
    assert size.metadata == Counter([8, 8])


def test_an_undo_shares_its_blob_only_with_the_history(directory: Directory) -> None:
    def blob(tid: int, data_tid: int | None) -> list[Entry]:
        record = STORED_BLOB, 2, 0, record_checksum(b'blob'), b'blob', data_tid, 500, None
        return [*commit(tid, {}), record, (CHUNK, bytes(500))]

    add(directory, summary(4, 6, format=3, blobs=2), blob(5, None) + blob(6, 5))
    branch, = directory.branches
    verification = verification_of(directory)
    assert verification.verify(branch, 6, '').blobs == Counter([500])
    assert verification.state_size(branch, 6).blobs == Counter([500])
