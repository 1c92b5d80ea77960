"""What `keep-history 0` costs a site that rewrites its objects, for `tools/bench --maintenance`.

One application rewrites every object twice on average, as fast as it can: first history-free, then
with all history kept.  The size is the peak of the database files, relative to their size
before the first rewrite; write-ahead logs do not grow with the data, and are left out.
"""
import threading
import time
from collections.abc import Iterator
from pathlib import Path
from typing import Any

from neo.protocol.packets import SetPolicy

PER_COMMIT = 10             # objects
REWRITES = 2
LOOK = 0.2                  # seconds between two looks at the files


def size(cluster: Any) -> int:
    return sum(Path(database).stat().st_size for database in cluster.databases)


def rewrite(peer: Any, kept: int | None, commits: int) -> tuple[float, float, int]:
    """Return the seconds, the CPU seconds and the peak size."""
    peer.cluster.ask(SetPolicy('keep-history', kept))
    sizes, done = [size(peer.cluster)], threading.Event()

    def watch() -> None:
        while not done.wait(LOOK):
            sizes.append(size(peer.cluster))
    watcher = threading.Thread(target=watch)
    watcher.start()
    began, worked = time.perf_counter(), peer.worked()
    try:
        peer.ask('rewrite_entries', commits, PER_COMMIT)
    finally:
        done.set()
        watcher.join()
    return time.perf_counter() - began, peer.worked() - worked, max(sizes)


def rows(peer: Any, objects: int) -> Iterator[tuple[str, dict[str, float]]]:
    """`peer` has an empty cluster."""
    peer.cluster.ask(SetPolicy('keep-history', 0))
    peer.ask('populate', objects)
    peer.dismiss()
    live, commits = size(peer.cluster), REWRITES * objects // PER_COMMIT
    for title, kept in ('keep-history 0', 0), ('keep-history all', None):
        seconds, worked, peak = rewrite(peer, kept, commits)
        peer.dismiss()
        yield 'rewriting all objects twice, ' + title, {
            'commits/s': commits / seconds, 'CPU ms per commit': 1000 * worked / commits,
            'times the live size': peak / live}
