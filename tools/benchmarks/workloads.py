"""The workloads of tools/bench.  Each function returns the figures of one round of one peer.

`scale(count)` scales a count from a full round to this round.
"""
import json
import os
import statistics
import time
from collections.abc import Callable
from typing import Any

from .peers import NEO, NEO2, NEONotAhead, Peer
from .redundancy import until_complete

Scale = Callable[[int], int]
Run = Callable[..., list[float]]
OBJECTS = 50_000            # for a full round of reads


def together(peer: Peer, processes: int, *work: Any) -> float:
    """Return the seconds that this many concurrent processes take."""
    workers = [peer.work(*work) for _ in range(processes)]
    for worker in workers:
        worker.hear()                       # it is ready
    start = time.perf_counter()
    for worker in workers:
        worker.say()
    return max([worker.answer() for worker in workers]) - start


def made_once(peer: Peer, work: str, *args: Any) -> str:
    """Run this work once per peer and arguments, and return the path of its result."""
    path = os.path.join(peer.dir, '-'.join([work, *(os.path.basename(str(arg)) for arg in args)]))
    if not os.path.exists(path):
        answer = peer.ask(work, *args)
        with open(path, 'w') as file:
            json.dump(answer, file)
    return path


def oids(peer: Peer, scale: Scale) -> str:
    return made_once(peer, 'fill', scale(5000))


# -- commits ------------------------------------------------------------------------------------
def commit_one(peer: Peer, scale: Scale) -> list[float]:
    times = sorted(peer.ask('commits', scale(500), 1))
    return [1e3 * times[len(times) // 2], 1e3 * times[len(times) * 99 // 100]]


def commit_100(peer: Peer, scale: Scale) -> list[float]:
    times = peer.ask('commits', scale(60), 100)
    return [100 * len(times) / sum(times)]


def large(peer: Peer, scale: Scale) -> list[float]:
    return [peer.ask('large', scale(10))]


def counters(peer: Peer, scale: Scale) -> list[float]:
    count, processes = scale(100), 4
    made_once(peer, 'make_counter')
    return [processes * count / together(peer, processes, 'count', count)]


def concurrent(peer: Peer, scale: Scale) -> list[float]:
    count, processes = scale(150), 8
    peer.ask('fill', 1)         # create the root, or all would try at once
    return [processes * count / together(peer, processes, 'together', count, 10)]


# -- reads --------------------------------------------------------------------------------------
def reads(work: str) -> Run:
    return lambda peer, scale: [peer.ask(work, oids(peer, scale))]


def readers(peer: Peer, scale: Scale) -> list[float]:
    path, processes = oids(peer, scale), 8
    return [processes * scale(5000) / together(peer, processes, 'read_together', path)]


def misses(processes: int) -> Run:
    """Return a workload in which each process reads a random sample of the objects."""
    def run(peer: Peer, scale: Scale) -> list[float]:
        count = scale(7500)
        path = made_once(peer, 'fill', scale(OBJECTS))
        return [processes * count / together(peer, processes, 'read_cold', path, count)]
    return run


def cold_pages(peer: Peer, scale: Scale) -> list[float]:
    made_once(peer, 'pages')
    return [statistics.median([peer.ask('read_page', number) for number in range(3)])]


def site(peer: Peer, scale: Scale) -> list[float]:
    """Load the same pages in each round; every third one is long."""
    times = peer.ask('read_site', made_once(peer, 'make_site'), *range(3 * scale(4)))
    return [1e3 * statistics.mean(some) for some in (times[0::3] + times[1::3], times[2::3])]


def random_reads(peer: Peer, scale: Scale) -> list[float]:
    """Read at random, so that most read-ahead is wasted."""
    return [peer.ask('read_random', made_once(peer, 'container', 30_000), scale(5000))]


def iterate(peer: Peer, scale: Scale) -> list[float]:
    return [peer.ask('iterate_small', made_once(peer, 'small', scale(3000)))]


# -- much at once -------------------------------------------------------------------------------
def copy_file(peer: Peer, scale: Scale, path: str) -> list[float]:
    start = time.perf_counter()
    peer.copy(path)
    return [os.path.getsize(path) / 1e6 / (time.perf_counter() - start)]


def catch_up(peer: NEO, scale: Scale) -> list[float]:
    """Restart a storage that has missed some data, and time its catch-up."""
    cluster, objects = peer.cluster, scale(250_000)
    assert cluster is not None
    storage = cluster.storages[-1]
    storage.kill()
    peer.ask('fill', objects)
    return [objects * 1024 / 1e6 / until_complete(cluster, storage)]


def blobs(size: int, count: int) -> Run:
    """Return a workload that uploads and downloads `count` blobs of `size` bytes, sequentially and
    one per transaction."""
    def run(peer: Peer, scale: Scale) -> list[float]:
        number = max(1, scale(count))
        upload, _ = peer.ask('write_blobs', size, number)
        download, _ = peer.ask('read_blobs', size, number)
        return [size * number / 1e6 / seconds for seconds in (upload, download)]
    return run


class Workload:
    """`figures` are (title, unit); for times, lower is better.  `file` is the size of a FileStorage
    to copy, into new servers in each round.  `peers` overrides the requested peers."""

    def __init__(self, run: Run, rounds: int, *figures: tuple[str, str], file: int | None = None,
                 peers: tuple[type[Peer], ...] | None = None) -> None:
        self.run, self.rounds, self.figures = run, rounds, figures
        self.file, self.peers = file, peers


WORKLOADS = {
    'commit': Workload(commit_one, 5, ('commit of one object of 1 KiB, median', 'ms'),
                       ('commit of one object of 1 KiB, p99', 'ms')),
    'commit100': Workload(commit_100, 5, ('commits of 100 objects of 1 KiB', 'objects/s')),
    'large': Workload(large, 3, ('commits of an object of 4 MiB', 'MB/s')),
    'concurrent': Workload(concurrent, 5, ('8 processes commit 10 objects each', 'commits/s')),
    'counter': Workload(counters, 3, ('4 processes increment one counter', 'commits/s')),
    'pages': Workload(cold_pages, 5, ('a cold page of 300 objects', 'ms')),
    'site': Workload(site, 3, ('a cold page of a site, 300 loads', 'ms'),
                     ('a cold page of a site, 2000 loads', 'ms')),
    'read': Workload(reads('read'), 5, ('cold reads, one by one', 'objects/s')),
    'readers': Workload(readers, 3, ('8 processes read, cold', 'objects/s')),
    'misses': Workload(misses(1), 5, ('cold reads in random order', 'objects/s')),
    'misses8': Workload(misses(8), 3, ('8 processes read in random order', 'objects/s')),
    'hot': Workload(reads('read_again'), 5, ('reads from the cache of the client', 'objects/s')),
    'prefetch': Workload(reads('prefetch'), 5, ('prefetch of 1000 objects', 'objects/s')),
    'iterate': Workload(iterate, 5, ('iteration, one object each', 'transactions/s')),
    'blobs-10k': Workload(blobs(10 << 10, 200), 3, ('upload of blobs of 10 KiB', 'MB/s'),
                          ('download of blobs of 10 KiB', 'MB/s')),
    'blobs-1m': Workload(blobs(1 << 20, 40), 3, ('upload of blobs of 1 MiB', 'MB/s'),
                         ('download of blobs of 1 MiB', 'MB/s')),
    'import': Workload(copy_file, 3, ('import of a FileStorage', 'MB/s'), file=50_000_000),
    'random': Workload(random_reads, 5, ('random reads in a large container', 'objects/s'),
                       peers=(NEO, NEONotAhead)),
    'replicas': Workload(commit_one, 5, ('commit of one object of 1 KiB, median', 'ms'),
                         ('commit of one object of 1 KiB, p99', 'ms'), peers=(NEO, NEO2)),
    'catch-up': Workload(catch_up, 3, ('catch-up of a storage', 'MB/s'), peers=(NEO2,)),
}
