"""The slow log tells an application's own threads from the network."""
import ctypes
import logging
import re
import signal
from concurrent.futures import ThreadPoolExecutor

import pytest
from ZODB.utils import z64

from ..daemons import DEADLINE, Cluster, wait_for
from .calls import begin

HELD = 0.6                      # seconds


def test_a_thread_that_holds_the_gil_is_named(
        cluster: Cluster, caplog: pytest.LogCaptureFixture) -> None:
    caplog.set_level(logging.INFO, 'neo.client')
    storage = cluster.client(slow_after=HELD)
    daemon, = cluster.storages
    assert storage.getSize()            # it is connected
    transaction = begin(storage, (z64, z64, b'data'))
    with ThreadPoolExecutor(1) as pool:
        daemon.signal(signal.SIGSTOP)
        vote = pool.submit(storage.tpc_vote, transaction)
        wait_for(lambda: any(it.operation for it in storage._access.core.transactions.values()),
                 'the vote waits')
        libc = ctypes.PyDLL(None)       # its calls keep the GIL
        libc.kill(daemon.pid, signal.SIGCONT)
        libc.usleep(int(HELD * 1e6))
        vote.result(DEADLINE)
    storage.tpc_finish(transaction)
    vote_parts = wait_for(lambda: re.search('S1 last: [^;]*', caplog.text), 'a slow commit')[0]
    gil = re.search(r'([\d.]+) s GIL', vote_parts)
    assert gil and float(gil[1]) > HELD / 2
    assert 'network or queue' not in vote_parts
