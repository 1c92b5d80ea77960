"""Setting the files of the nodes aside: never by halves, and never beside other machines."""
import pytest

from ...local.control import CONF
from ...protocol.types import NodeInfo, NodeKind, NodeState
from ...server.restore import _has_other_nodes
from ...server.volume import DATABASE, MOVING, STATE
from ..cluster.test_health import described


def test_a_start_finishes_what_a_crash_has_interrupted(new_server, backup):
    server = new_server('volume', BACKUP=backup)
    (server.directory / MOVING).mkdir(parents=True)
    for name in CONF, STATE, '%s/%s' % (MOVING, DATABASE):
        (server.directory / name).touch()
    server.start()
    assert {path.name for path in server.directory.glob('set-aside-*/*')} == {DATABASE, STATE}


@pytest.mark.parametrize('second', [NodeKind.MASTER, NodeKind.STORAGE, NodeKind.ADMIN])
def test_a_second_master_or_storage_counts_even_while_it_is_down(second):
    kinds = NodeKind.MASTER, NodeKind.STORAGE, NodeKind.ADMIN, second
    nodes = [NodeInfo('%s%d' % (kind.name[0], number), kind, ('127.0.0.1', 10000 + number),
                      NodeState.DOWN, '', '', '', '') for number, kind in enumerate(kinds)]
    assert _has_other_nodes(described(nodes=nodes)) == (second != NodeKind.ADMIN)
