"""What `keep-history 0` costs a site that rewrites its objects, for `tools/bench --maintenance`.

In each phase, one application writes as many revisions as there are objects, as fast as it can.
The size is the peak of the database files, relative to their size before the first phase.
Write-ahead logs do not grow with the data, and are left out.
"""
import threading
import time
from collections.abc import Iterator
from pathlib import Path
from typing import Any

from neo.protocol.packets import SetPolicy

PER_COMMIT = 10             # objects
PHASES = (                  # title, keep-history, one in how many objects is rewritten
    ('rewriting a tenth, keep-history 0', 0, 10),
    ('rewriting all at random, keep-history 0', 0, 1),
    ('rewriting a tenth, keep-history all', None, 10))
LOOK = 0.2                  # seconds between two looks at the files


def size(cluster: Any) -> int:
    return sum(Path(database).stat().st_size for database in cluster.databases)


def rewrite(peer: Any, kept: int | None, commits: int, step: int) -> tuple[float, float, int]:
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
        peer.ask('rewrite_entries', commits, PER_COMMIT, step)
    finally:
        done.set()
        watcher.join()
    return time.perf_counter() - began, peer.worked() - worked, max(sizes)


def rows(peer: Any, objects: int) -> Iterator[tuple[str, dict[str, float]]]:
    """`peer` has an empty cluster."""
    peer.cluster.ask(SetPolicy('keep-history', 0))
    peer.ask('populate', objects)
    peer.dismiss()
    live, commits = size(peer.cluster), objects // PER_COMMIT
    for title, kept, step in PHASES:
        seconds, worked, peak = rewrite(peer, kept, commits, step)
        peer.dismiss()
        figures = {'commits/s': commits / seconds, 'CPU ms per commit': 1000 * worked / commits}
        yield title, figures if kept is None else figures | {'times the live size': peak / live}
