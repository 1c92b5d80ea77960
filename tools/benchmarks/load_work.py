"""Client work for workloads.py: cold reads, and the load beside them.  See work.py.

Storages learn the order of loads, so every random order is new.
"""
import os
import random
import select
import sys
import time
from collections.abc import Callable
from concurrent.futures import ThreadPoolExecutor
from contextlib import ExitStack, closing
from functools import partial
from itertools import pairwise
from typing import Any

from ZODB.blob import Blob
from ZODB.utils import p64

PAUSE = 0.001, 0.005        # seconds between paced reads
BLOB = 8 << 20              # bytes


def wait_for_start() -> None:
    print('"ready"', flush=True)
    sys.stdin.readline()


def until_stopped(step: Callable[[], Any]) -> float:
    """Repeat `step` until a line arrives, and return the steps per second."""
    step()
    print('"ready"', flush=True)
    start, count = time.perf_counter(), 0
    while not select.select([sys.stdin], [], [], 0)[0]:
        step()
        count += 1
    sys.stdin.readline()
    return count / (time.perf_counter() - start)


# -- reads --------------------------------------------------------------------------------------
def read_cold(work: Any, path: str, count: str, first: str = '') -> tuple[int, float]:
    """Read consecutive objects from index `first` on, or else random ones.  Return their number,
    and the end time."""
    known = work.saved(path)
    oids = known[int(first):][:int(count)] if first else random.sample(known, int(count))
    work.open(len(oids) + 1000)
    get = work.connection.get
    wait_for_start()
    for oid in oids:
        get(p64(oid)).data                                      # noqa: B018
    return len(oids), time.perf_counter()


def read_paced(work: Any, path: str, count: str) -> list[float]:
    """Return the seconds of each of these random loads, which arrive at random times."""
    oids, times = random.sample(work.saved(path), int(count) + 1), []
    work.open()
    load = work.connection._storage.load
    for oid in oids:
        time.sleep(random.uniform(*PAUSE))
        start = time.perf_counter()
        load(p64(oid))
        times.append(time.perf_counter() - start)
    return times[1:]


# -- neighbours, which run until they are stopped -----------------------------------------------
def keep_uploading_blobs(work: Any) -> float:
    work.open()
    item, = work.add(1)
    data = os.urandom(BLOB)

    def step() -> None:
        item.blob = Blob(data)
        work.manager.commit()
    return until_stopped(step)


def keep_committing(work: Any) -> float:
    """Return the longest time between two commits, the last of which began after the stop."""
    work.open()
    items = work.add(1)
    ends = []

    def step() -> None:
        work.again(partial(work.commit, items))
        ends.append(time.perf_counter())

    until_stopped(step)
    step()
    return max(later - earlier for earlier, later in pairwise(ends))


def keep_listening(work: Any, count: str) -> None:
    """Keep this many clients connected, which only receive invalidations."""
    with ExitStack() as stack:
        for _ in range(int(count)):
            stack.enter_context(closing(work.another())).open()
        wait_for_start()


# -- commits ------------------------------------------------------------------------------------
def edit_scattered(work: Any, path: str, count: str) -> None:
    """Commit changes of 40 random objects at a time, which are loaded beforehand."""
    oids = work.saved(path)
    work.open(len(oids) + 1000)
    items = [work.connection.get(p64(oid)) for oid in oids]
    for item in items:
        item._p_activate()
    wait_for_start()
    for _ in range(int(count)):
        work.commit(random.sample(items, 40))
    wait_for_start()


def write_in_threads(work: Any, threads: str, count: str, new: str) -> None:
    """Let each thread commit `count` times with its own client: `new` new objects each time, or
    else a change of one object."""
    def write(client: Any, items: list[Any]) -> None:
        for _ in range(int(count)):
            if int(new):
                client.add(int(new))
            else:
                client.commit(items)

    with ExitStack() as stack:
        clients = [stack.enter_context(closing(work.another())) for _ in range(int(threads))]
        for client in clients:
            client.open()
        items = [client.add(1) for client in clients]
        wait_for_start()
        with ThreadPoolExecutor(len(clients)) as pool:
            list(pool.map(write, clients, items))
        wait_for_start()        # disconnecting is not measured
