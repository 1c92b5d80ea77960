"""What a neoserver costs while its application is connected, and commits nothing."""
import os
import re
import resource
import subprocess
import time
from collections.abc import Sequence
from contextlib import ExitStack, closing, suppress
from pathlib import Path

import ZODB

from ..peers import BenchError, family, worked
from ..work import open_storage
from .servers import BucketServer, ContainedServer

MINUTE, DAY = 60, 86400     # seconds
SETTLING = 20               # seconds after the first backup, in which the first chores end
Figures = dict[str, float]  # by title
# The kernel can drop the pages of files.  At a container's limit, these cause a kill.
ANONYMOUS = re.compile(r'Pss_(?:Anon|Shmem): +(\d+) kB')


def measure(servers: Sequence[ContainedServer], seconds: float) -> list[Figures]:
    """All servers run at the same time, so other work on the machine hits them alike."""
    with ExitStack() as applications:
        for server in servers:
            storage = open_storage(server.name, server.contact)
            applications.enter_context(closing(ZODB.DB(storage)))
        for server in servers:
            server.wait_for_backup()
        time.sleep(min(SETTLING, seconds))
        meters = [Meter(server) for server in servers]
        began = time.monotonic()
        for second in range(int(seconds)):
            for meter in meters:
                if not second % meter.check.interval:
                    meter.check_health()
            time.sleep(max(0, began + second + 1 - time.monotonic()))
        return [meter.figures() for meter in meters]


class Meter:

    def __init__(self, server: ContainedServer) -> None:
        self._server = server
        self.check = server.health_check()
        self._checks: list[float] = []          # the CPU seconds of each
        self._began = time.monotonic()
        self._worked = worked(server.servers[0])
        if isinstance(server, BucketServer):
            server.proxy.requests.clear()

    def check_health(self) -> None:
        before = _worked_by_ended_children()
        done = subprocess.run(self.check.command, env=os.environ | self._server.environment,
                              capture_output=True, text=True)
        if done.stdout != 'healthy\n':
            raise BenchError('the health check has failed: %s%s' % (done.stdout, done.stderr))
        self._checks.append(_worked_by_ended_children() - before)

    def figures(self) -> Figures:
        server = self._server
        seconds = time.monotonic() - self._began
        processes = (worked(server.servers[0]) - self._worked) * MINUTE / seconds
        checks = sum(self._checks) / len(self._checks) * MINUTE / self.check.interval
        if not isinstance(server, BucketServer):
            return {'Idle: CPU, s a minute': processes + checks,
                    'Of that, for health checks': checks,
                    'Idle: memory, MB': _memory(family(server.servers[0].pid)) / 1e6}
        requests = list(server.proxy.requests)
        dear = sum(_is_list_or_put(*request) for request in requests)
        return {'Idle with a bucket: CPU, s a minute': processes + checks,
                'LIST and PUT requests a day': dear * DAY / seconds,
                'Other requests a day': (len(requests) - dear) * DAY / seconds}


def anonymous(pid: int) -> int:
    """Return a process's share of the anonymous memory, in bytes."""
    with suppress(OSError):
        sizes = Path('/proc/%d/smaps_rollup' % pid).read_text()
        return 1024 * sum(map(int, ANONYMOUS.findall(sizes)))
    return 0


def _memory(pids: Sequence[int]) -> int:
    """Return about the proportional set size that the processes would have alone in a container.
    Here they share the pages of Python and its libraries with the other servers."""
    mapped = []
    for pid in pids:
        status = Path('/proc/%d/status' % pid).read_text()
        mapped.append(1024 * int(status.partition('RssFile:')[2].split()[0]))
    return sum(map(anonymous, pids)) + max(mapped)


def _is_list_or_put(method: str, path: str) -> bool:
    """Stores charge about ten times as much for these as for a GET."""
    return method in ('PUT', 'POST') or 'prefix=' in path


def _worked_by_ended_children() -> float:
    usage = resource.getrusage(resource.RUSAGE_CHILDREN)
    return usage.ru_utime + usage.ru_stime
