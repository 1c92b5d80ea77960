"""What the continuous backup of a neoserver costs: `tools/bench --server`."""
import os
import tempfile
import time
from contextlib import ExitStack, closing
from multiprocessing import get_context
from pathlib import Path
from statistics import median
from typing import Any

import ZODB
from persistent.mapping import PersistentMapping

from neo.tests.server.servers import Server

# Writers, and the objects of 1 KiB in each of their commits.
LOADS = {'one writer': (1, 1), 'four writers': (4, 1), 'four writers of 20 objects': (4, 20)}
PAIRS = 7
SECONDS = 4.0
SIZE = 1024


def write(server: Any, objects: int, seconds: float, commits: Any) -> None:
    with closing(ZODB.DB(server.storage())) as database:
        connection = database.open()
        own = [PersistentMapping() for _ in range(objects)]
        for mapping in own:
            connection.add(mapping)
        count = 0
        end = time.monotonic() + seconds
        while time.monotonic() < end:
            for mapping in own:
                mapping['text'] = os.urandom(SIZE // 2).hex()
            connection.transaction_manager.commit()
            count += 1
    commits.put(count)


def rate(server: Any, writers: int, objects: int, seconds: float) -> float:
    context = get_context('fork')
    commits = context.Queue()
    processes = [context.Process(target=write, args=(server, objects, seconds, commits))
                 for _ in range(writers)]
    for process in processes:
        process.start()
    for process in processes:
        process.join()
    return sum(commits.get(timeout=1) for _ in processes) / seconds


def memory(pid: int) -> float:
    """Return the proportional set size of a process and its descendants, in MB."""
    lines = Path('/proc/%d/smaps_rollup' % pid).read_text().splitlines()
    own = next(int(line.split()[1]) for line in lines if line.startswith('Pss:')) * 1024 / 1e6
    children = Path('/proc/%d/task/%d/children' % (pid, pid)).read_text().split()
    return own + sum(memory(int(child)) for child in children)


def backup_cost(quick: bool) -> dict[str, float]:
    """The servers take turns.  The backup catches up between them, so it slows only its own."""
    seconds, pairs = (.3, 1) if quick else (SECONDS, PAIRS)
    figures = {}
    with tempfile.TemporaryDirectory() as name, ExitStack() as stack:
        directory = Path(name)
        (directory / 'backup').mkdir()
        plain = Server(stack, directory / 'plain', directory / 'plain.log').start()
        saved = Server(stack, directory / 'saved', directory / 'saved.log',
                       BACKUP=directory / 'backup').start()
        plain.edit('first')
        saved.edit('first')
        saved.wait_backup()
        figures['memory at the start (MB)'] = memory(saved.process.pid)
        for title, (writers, objects) in LOADS.items():
            ratios, lags = [], []
            for _ in range(pairs):
                without = rate(plain, writers, objects, seconds)
                ratios.append(rate(saved, writers, objects, seconds) / without)
                began = time.monotonic()
                saved.wait_backup()
                lags.append(time.monotonic() - began)
            figures['%s: commits with the backup, in %%' % title] = 100 * median(ratios)
            figures['%s: lag at the end, most (s)' % title] = max(lags)
        figures['memory at the end (MB)'] = memory(saved.process.pid)
        plain.stop()
        saved.stop()
    return figures
