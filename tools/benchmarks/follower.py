"""The replication lag of a standby under full load: `tools/bench --follower`."""
import tempfile
import time
from collections.abc import Callable
from contextlib import closing
from multiprocessing import get_context
from pathlib import Path
from statistics import median
from typing import Any

import ZODB
from persistent.mapping import PersistentMapping
from persistent.TimeStamp import TimeStamp

from .peers import local_spawn

from neo.client.Storage import Storage
from neo.local.cluster import LocalCluster
from neo.protocol.packets import SetClusterState
from neo.protocol.types import ClusterState

WRITERS = 4
SECONDS = 20.0
LOOK = .02                  # seconds between polls of the standby


def write(masters: str, number: int, seconds: float, commits: Any) -> None:
    with closing(ZODB.DB(Storage(masters, 'test'))) as db:
        connection, count = db.open(), 0
        mine, end = connection.root()[number], time.monotonic() + seconds
        while time.monotonic() < end:
            mine['count'] = count = count + 1
            connection.transaction_manager.commit()
    commits.put(count)


def load(upstream: Any, seconds: float, look: Callable[[], None]) -> float:
    """Return the commits per second, and call `look()` repeatedly meanwhile."""
    context = get_context('fork')
    commits = context.Queue()
    writers = [context.Process(target=write, args=(upstream.masters, number, seconds, commits),
                               daemon=True) for number in range(WRITERS)]
    for writer in writers:
        writer.start()
    while any(writer.is_alive() for writer in writers):
        look()
        time.sleep(LOOK)
    return sum(commits.get(timeout=1) for _ in writers) / seconds


def measure(upstream: Any, follower: Any, seconds: float) -> dict[str, float]:
    with closing(ZODB.DB(Storage(upstream.masters, 'test'))) as db, db.transaction() as connection:
        connection.root().update({number: PersistentMapping() for number in range(WRITERS)})
    alone = load(upstream, seconds, lambda: None)
    follower.ask(SetClusterState(ClusterState.STARTING_BACKUP))

    def last(cluster: Any) -> int:
        return cluster.describe().last_tid

    def catch_up() -> float:
        began = time.monotonic()
        while last(follower) != last(upstream):
            follower.check()
            time.sleep(LOOK)
        return time.monotonic() - began

    def look() -> None:
        theirs, ours = [TimeStamp(last(site).to_bytes(8, 'big')).timeTime()
                        for site in (upstream, follower)]
        if ours >= began:
            lags.append(max(0.0, theirs - ours))
    first, lags, began = catch_up(), list[float](), time.time()
    followed = load(upstream, seconds, look)
    rest = catch_up()
    return {'commits/s alone': alone, 'commits/s while followed': followed,
            'first copy (transactions/s)': alone * seconds / first,
            'lag, median (s)': median(lags or [seconds]), 'lag, most (s)': max(lags or [seconds]),
            'until it has all (s)': rest}


def follower_lag(quick: bool) -> dict[str, float]:
    with (tempfile.TemporaryDirectory() as folder,
          LocalCluster(Path(folder, 'a'), 1, spawn=local_spawn()) as upstream):
        follower = LocalCluster(Path(folder, 'b'), 1, name='second', spawn=local_spawn())
        follower.admin = follower.daemon(
            'neoadmin', 'admin', '--bind', follower.admin_port, '--upstream-cluster', 'test',
            '--upstream-masters', upstream.masters)
        with follower:
            return measure(upstream, follower, .5 if quick else SECONDS)
