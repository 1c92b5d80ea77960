"""When a child of a neoserver counts as hanging.  The test gives the times."""
import os
import signal
import socket

from ...server.supervision.programs import HUNG, Node
from ..daemons import wait_for


def report_ready_and_hang(channel):
    with socket.socket(socket.AF_UNIX, socket.SOCK_DGRAM) as end:
        end.sendto(b'READY=1', '\0' + os.environ['NOTIFY_SOCKET'][1:])
    signal.pause()


def test_a_node_has_more_time_to_open_its_database_than_afterwards():
    node = Node('neostorage', report_ready_and_hang)
    node.start(0)
    try:
        assert not node.hangs_for(2 * HUNG)
        wait_for(lambda: node.tick(2 * HUNG) or node.is_ready, 'the node is ready')
        assert not node.hangs_for(3 * HUNG)
        assert node.hangs_for(3 * HUNG + 1) == 1
        node.forgive(3 * HUNG)
        assert not node.hangs_for(3 * HUNG + 1)
    finally:
        node.send_signal(signal.SIGKILL)
        os.waitpid(node.pid, 0)
        node.exited(-signal.SIGKILL, 0, is_failure=False)
