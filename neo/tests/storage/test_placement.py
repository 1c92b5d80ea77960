"""A storage keeps the placement of its data."""
from neo.cluster.placement import Placement
from neo.protocol.packets import TableChanged, WriteTable
from neo.protocol.types import ErrorCode, Table

from .script import CLUSTER_ID, HISTORY, PARTITIONS, Script


def test_a_table_with_another_placement_is_refused() -> None:
    script = Script()
    master = script.serve()
    table = Table.of(script.node.state.table)
    other = table._replace(ptid=table.ptid + 1, run=64)
    refusal = master.ask(WriteTable(CLUSTER_ID, HISTORY, PARTITIONS, other, ()))
    assert (refusal.error, refusal.message) == (
        ErrorCode.REFUSED, 'the database has another placement than the table')
    master.say(TableChanged(other))
    assert not master.open
    assert script.node.placement == script.node.state.placement == Placement(PARTITIONS)
