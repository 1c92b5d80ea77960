"""The size of one copy does not change with the number of storages that report it."""
import pytest

from ...cluster.table.partition_table import PartitionTable
from ...master.serving.database_size import size_of_one_copy
from ...protocol.types import CellState

UP, OUT = CellState.UP_TO_DATE, CellState.OUT_OF_DATE
TABLE = PartitionTable(1, 1, 1, [{'S1': UP, 'S2': UP}, {'S2': UP, 'S3': UP},
                                 {'S3': UP, 'S1': UP, 'S4': OUT}])


@pytest.mark.parametrize('used, size', [
    ({'S1': 200, 'S2': 200, 'S3': 200}, 300), ({'S1': 200, 'S2': None}, 300),
    ({'S1': 200, 'S4': 5, 'S5': 5}, 300), ({'S4': 5}, None), ({}, None)])
def test_size(used: dict[str, int | None], size: int | None) -> None:
    assert size_of_one_copy(TABLE, used) == size
