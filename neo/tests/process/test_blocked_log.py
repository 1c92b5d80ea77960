"""A cluster whose log collector has stopped reading."""
import os
from pathlib import Path

from ZODB.utils import z64

from ..daemons import Cluster, wait_for
from ..pipes import fill
from ..zodb.calls import commit


def test_daemons_serve_while_their_log_is_blocked(tmp_path: Path) -> None:
    path = tmp_path / 'collector'
    os.mkfifo(path)
    with open(path, 'r+b', 0) as collector, Cluster() as cluster:
        fill(collector.fileno())
        os.set_blocking(collector.fileno(), False)
        cluster.kill()
        for daemon in cluster.daemons:
            daemon.start('--logfile', path)
        commit(cluster.client(), (z64, z64, b'data'))
        received = bytearray()

        def has_caught_up() -> bool:
            received.extend(collector.read(1 << 20) or b'')
            return received.count(b' INFO release ') == len(cluster.daemons)
        wait_for(has_caught_up, 'the buffered lines arrive')
