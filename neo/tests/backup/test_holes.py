"""Which points in time a backup file records as impossible to restore."""
from typing import Any

import pytest

from neo.backup.source.holes import Holes
from neo.backup.source.source import State
from neo.backup.store.errors import BackupError
from neo.client.packing.deletions import METADATA
from neo.protocol.types import Cut, StoredMetadata


def state(*cuts: tuple[int, int], packed: int = 0) -> State:
    """Each cut is the last tid that a truncation has kept, and the last that it has removed."""
    return State(0, b'', b'', None, 100, tuple(Cut(b'', b'', *cut, ()) for cut in cuts), packed, 0)


def transaction(tid: int, status: str = ' ', description: bytes = b'') -> StoredMetadata:
    return StoredMetadata(tid, tid, status, b'', description, b'', ())


def holes(now: State, *seen: StoredMetadata, previous: StoredMetadata | None = None,
          ends: tuple[int, ...] = (), at_end: bool = True) -> Any:
    found = Holes(now, previous, ends)
    for metadata in seen:
        found.see(metadata)
    return list(found.end(now, at_end))


@pytest.mark.parametrize('cut, expected', [
    ((10, 15), [(11, 20, False)]),
    ((15, 15), []),                     # it has removed nothing
    ((10, 20), []),                     # what it removed was imported again
    ((10, 25), []),                     # the file ends before
    ((2, 4), [])])                      # an earlier file has that hole
def test_a_truncation_leaves_a_hole_up_to_the_next_transaction(cut: Any, expected: Any) -> None:
    assert holes(state(cut), transaction(10), transaction(20), previous=transaction(5)) == expected


def test_the_end_of_another_branch_that_the_cluster_lacks_is_a_hole() -> None:
    assert holes(state(), transaction(20), ends=(15,)) == [(1, 20, False)]


def test_of_imported_packed_transactions_only_the_last_is_complete() -> None:
    packed = [transaction(tid, 'p') for tid in (10, 20, 30)]
    assert holes(state(), *packed, transaction(40)) == [(10, 30, True)]
    assert holes(state(), *packed[1:], previous=packed[0]) == [(10, 30, True)]
    assert holes(state(), packed[1], previous=transaction(10)) == []
    # The next file may continue the series.
    assert holes(state(), *packed, at_end=False) == [(10, 31, True)]
    assert holes(state(), transaction(10), at_end=False) == []


def test_no_state_is_whole_before_the_last_deletion_of_garbage() -> None:
    assert state(packed=10).whole_from == 10
    assert state(packed=10)._replace(collected=30).whole_from == 30


def test_separate_series_are_separate_holes() -> None:
    seen = [transaction(tid, status) for tid, status in enumerate('pp pp', 1)]
    assert holes(state(), *seen) == [(1, 2, True), (4, 5, True)]


def test_the_deletions_of_a_pack_continue_a_series_but_do_not_begin_one() -> None:
    first, second = [transaction(tid, 'p', METADATA[2]) for tid in (20, 30)]
    assert holes(state(), first, second) == []
    assert holes(state(), transaction(10, 'p'), first, second) == [(10, 30, True)]


def test_missing_records_are_a_hole_only_where_a_pack_explains_them() -> None:
    found = Holes(state(), None)
    for tid in 10, 20:
        found.see(transaction(tid))
        found.removed(7)
    with pytest.raises(BackupError, match='is missing object 0x7'):
        found.end(state(packed=19), True)
    assert list(found.end(state(packed=25), True)) == [(10, 25, True)]
