"""What people serve their applications with: processes that are forked after the database was
opened, by Python or by C, and greenlets in place of threads."""
import json
import os
import re
import signal
import urllib.request
from collections.abc import Iterator
from concurrent.futures import ThreadPoolExecutor
from http.client import HTTPException
from typing import Any

import pytest

from ..daemons import Cluster, wait_for
from ..needs import need_package
from .serving import SERVERS

AT_ONCE = 6


@pytest.fixture(scope='module')
def cluster() -> Iterator[Cluster]:
    with Cluster() as cluster:
        yield cluster


class Server:
    def __init__(self, cluster: Cluster, kind: str) -> None:
        self._process = cluster.process(re.sub(r'\W', '-', kind), 'neo.tests.applications.serving',
                                        cluster.masters, cluster.name, kind)
        self._address = wait_for(self._find, 'it listens')

    def _find(self) -> str | None:
        found = re.findall(r'(?:http://|address )(127\.0\.0\.1:\d+)', self._process.log())
        return found[-1] if found else None

    def get(self, _number: int = 0) -> Any:
        """The process that has answered, and the hits of each that it sees."""
        with urllib.request.urlopen('http://%s/' % self._address, timeout=30) as answer:
            return json.load(answer)

    def is_up(self) -> Any:
        try:
            return self.get()
        except (OSError, HTTPException):        # it begins, or was killed at work
            return None

    def processes(self) -> int:
        """How many answer, out of some requests that come at once."""
        with ThreadPoolExecutor(3 * AT_ONCE) as pool:
            answers = list(pool.map(lambda _number: self.is_up(), range(3 * AT_ONCE)))
        return len({answer[0] for answer in answers if answer})

    def threads(self) -> list[str]:
        """… of the process that was started."""
        return os.listdir('/proc/%d/task' % self._process.pid)

    def close(self) -> None:
        self._process.signal(signal.SIGKILL)
        self._process.wait()


@pytest.mark.release
@pytest.mark.parametrize('kind', SERVERS)
def test_served_by(cluster: Cluster, kind: str) -> None:
    need_package('gunicorn')            # all these servers are installed together
    server = Server(cluster, kind)
    try:
        _, before = wait_for(server.is_up, 'it serves')
        with ThreadPoolExecutor(AT_ONCE) as pool:
            answers = list(pool.map(server.get, range(30)))
        process, after = server.get()
        assert sum(after.values()) == sum(before.values()) + 31     # all see what all have done
        assert {str(who) for who, _ in answers} <= set(after)
        if kind == 'eventlet':
            return
        wait_for(lambda: server.processes() == 2, 'both serve')
        if kind.startswith('uwsgi'):    # a worker that is forked beside a busy thread may hang
            wait_for(lambda: len(server.threads()) == 1, 'the client of the master has ended')
        os.kill(process, signal.SIGKILL)        # another one takes its place, and serves as well
        wait_for(lambda: server.processes() == 2, 'both serve again')
    finally:
        server.close()
