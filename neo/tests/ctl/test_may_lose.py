"""`may_lose` counts masters and voters as well as copies."""
import pytest

from neo.cluster.monitoring import summary
from neo.commands.summary import summary_lines
from neo.protocol.types import DatabaseServer, NodeInfo, NodeKind, NodeState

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


@pytest.mark.parametrize('servers, expected', [
    ('x:1 x:1', 0), ('x:1 y:2', 1), ('a:1 b:2', 1),
    ('db:1 db:2', 1),                   # containers of the same name
    ('b.example:1 -', 0),               # on the machine of the other copy
    ('c:1 -', 0),                       # on the machine of a master: three of five votes
    ('- -', 1)])
def test_machines_that_share_a_database_server_count_as_one(servers, expected):
    """Masters run on a, b and c, and storages on a and b.  A server is HOST:ID; `-` is SQLite."""
    def node(id, kind, machine):
        return NodeInfo(id, kind, None, NodeState.RUNNING, '', machine + '/' + machine, '', '')

    nodes = [node(id, NodeKind.MASTER, machine) for id, machine in zip(('M1', 'M2', 'M3'), 'abc')]
    for id, machine, text in zip(('S1', 'S2'), 'ab', servers.split()):
        server = None if text == '-' else DatabaseServer(*text.split(':'))
        nodes.append(node(id, NodeKind.STORAGE, machine)._replace(server=server))
    table = table_of((1, 1, 1, ((('S1', U), ('S2', U)),), ('M1', 'M2', 'M3'), (), 0, (0, 0)))
    found = description(table=table, nodes=nodes)
    assert summary.may_lose(found) == {'storages': 1, 'machines': expected, 'zones': expected}
    is_explained = any('database server' in line for line in summary_lines(found))
    assert is_explained == (not expected)
