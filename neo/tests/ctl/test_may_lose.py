"""`may_lose` counts masters and voters as well as copies."""
import pytest

from neo.cluster.monitoring import summary
from neo.protocol.types import NodeInfo, NodeKind, NodeState

from .test_show import U, description, table_of


@pytest.mark.parametrize('masters, voting, storages, expected', [
    ('a', 1, 'abc', (2, 0)), ('a', 0, 'abc', (1, 0)), ('ab', 2, 'ab', (1, 0)),
    ('ab', 2, 'abc', (2, 1)), ('abc', 3, 'abc', (2, 1)), ('abc', 3, 'aabc', (3, 1)),
    ('abc', 3, 'aaabc', (4, 0)), ('abc', 3, 'abbbbc', (4, 0)), ('ab-', 3, 'abc', (2, 0)),
    ('aaa', 0, 'bc', (1, 0)), ('abcde', 5, 'abcde', (4, 2))])
def test_what_may_be_lost_leaves_a_master_and_a_quorum(masters, voting, storages, expected):
    """A letter is a node's zone, with one machine; `-` is down.  Each storage has all data."""
    nodes = [NodeInfo('%s%d' % (kind.name[0], number), kind, None,
                      NodeState.DOWN if zone == '-' else NodeState.RUNNING, '', zone + '/' + zone,
                      '', '')
             for kind, zones in ((NodeKind.MASTER, masters), (NodeKind.STORAGE, storages))
             for number, zone in enumerate(zones, 1)]
    ids = tuple(node.id for node in nodes)
    cells = tuple((id, U) for id in ids[len(masters):])
    table = table_of((1, 1, len(cells) - 1, (cells,), ids[:voting], (), 0, (0, 0)))
    found = summary.may_lose(description(table=table, nodes=nodes))
    assert (found['storages'], found['machines']) == expected
    assert found['zones'] == found['machines']
