"""A storage whose system refuses what readers need, as a sandbox or a limit on tasks does."""
import errno
import os
import sys
import threading
from typing import Any

import pytest
from ZODB.utils import z64

from ...scripts import neostorage
from ..daemons import Cluster, wait_for
from ..zodb.calls import commit


def main() -> int:
    """Run a storage, whose last argument names what is refused."""
    refused, storage = sys.argv.pop(), os.getpid()

    def refuse(event: str, arguments: tuple[Any, ...]) -> None:
        if refused == 'socket' and event == 'socket.bind' and isinstance(arguments[1], str):
            raise OSError(errno.EACCES, os.strerror(errno.EACCES))
        if event == 'os.fork' and refused == ('launcher' if os.getpid() == storage else 'reader'):
            raise OSError(errno.EAGAIN, os.strerror(errno.EAGAIN))

    if refused == 'thread':
        threading.stack_size(1 << 60)
    sys.addaudithook(refuse)
    return neostorage.main()


@pytest.mark.parametrize('refused, logged', [
    ('thread', "cannot be shared with readers: can't start new thread"),
    ('socket', 'cannot be shared with readers: Permission denied'),
    ('launcher', 'cannot start readers: Resource temporarily unavailable'),
    ('reader', 'reader 1 has exited: it will be replaced in 0.2 s')])
def test_the_storage_serves_all_reads_itself(refused: str, logged: str) -> None:
    with Cluster(start=False, mysql=(), admin=True) as cluster:
        daemon, = cluster.storages
        daemon.module = __name__
        daemon.arguments += [refused]
        cluster.start()
        commit(cluster.client(), (z64, z64, b'data'))
        assert cluster.client().load(z64)[0] == b'data'
        cluster.wait_log(daemon, logged)
        wait_for(lambda: any('reader' in node.condition for node in cluster.describe().nodes),
                 'monitoring to warn')
        assert daemon.stop() == 0 and not os.path.exists('%s-wal' % cluster.databases[0])
