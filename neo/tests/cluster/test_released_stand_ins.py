"""Which rebuilt copies are no longer needed."""
import pytest

from neo.cluster.balancing.rebuilds import released
from neo.cluster.table.partition_table import PartitionTable
from neo.protocol.types import NO_POLICIES, CellState, Rebuild, RowCopy

STATES = {'U': CellState.UP_TO_DATE, 'O': CellState.OUT_OF_DATE, 'F': CellState.FEEDING,
          'C': CellState.CORRUPTED}
MACHINES = {id: 'host ' + id for id in ('S1', 'S2', 'S3', 'S4')}


def table_of(letters: str) -> PartitionTable:
    """`letters` are the states of one partition from S1 on.  S3 and S4 are stand-ins."""
    cells = {id: STATES[letter] for id, letter in zip(MACHINES, letters)}
    stand_ins = tuple(RowCopy(0, id) for id in cells if id in ('S3', 'S4'))
    return PartitionTable(1, 1, 1, [cells], rebuild=Rebuild(stand_ins, ()),
                          policies=NO_POLICIES._replace(rebuild_after=1))


@pytest.mark.parametrize('letters, absent, remaining', [
    ('UUU', '', 'S1 S2'), ('UUO', '', 'S1 S2'), ('UUUU', '', 'S1 S2'),
    ('UOU', '', 'S1 S2 S3'), ('UFU', '', 'S1 S2 S3'), ('UCU', '', 'S1 S2 S3'),
    ('UUU', 'S2', 'S1 S2 S3'), ('UUU', 'S3', 'S1 S2 S3'),
    ('UOUU', '', 'S1 S2 S4'), ('UOUO', '', 'S1 S2 S3'), ('UOOU', '', 'S1 S2 S4')])
def test_a_stand_in_goes_only_if_two_other_copies_are_present_and_up_to_date(
        letters: str, absent: str, remaining: str) -> None:
    after = released(table_of(letters), MACHINES.keys() - {absent}, MACHINES)
    assert list(after.rows[0]) == remaining.split()


@pytest.mark.parametrize('crowded, remaining', [('S3', 'S4'), ('S4', 'S3')])
def test_the_stand_in_that_shares_a_machine_goes_first(crowded: str, remaining: str) -> None:
    after = released(table_of('UOUU'), MACHINES, MACHINES | {crowded: MACHINES['S1']})
    assert list(after.rows[0]) == ['S1', 'S2', remaining]
