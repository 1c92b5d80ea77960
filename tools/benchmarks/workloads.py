"""Reads and commits without an application.  Each workload returns the figures of one turn."""
import json
import os
import time
from collections.abc import Callable
from statistics import mean, median
from typing import Any

from .content.meter import Meter
from .peers import NEO, BenchError, Peer, Worker, worked
from .rounds import Figures, Scale
from .site import PAGES

OBJECTS = 20_000            # from which the reads choose
WRITING = 3.0               # seconds: a continuous backup, which wakes up every 2 s, must take part
BATCH = 3                   # pages: two short ones and a long one
BLOB = 1 << 20              # bytes


def ready(peer: Peer, processes: int, *work: Any) -> list[Worker]:
    """Return workers that have prepared this work, and wait for a line."""
    workers = [peer.work(*work) for _ in range(processes)]
    for worker in workers:
        worker.hear()
    return workers


def rate(peer: Peer, processes: int, *work: Any) -> float:
    """Return the operations per second of this many concurrent processes."""
    workers = ready(peer, processes, *work)
    start = time.perf_counter()
    for worker in workers:
        worker.say()
    counts, ends = zip(*[worker.answer() for worker in workers], strict=True)
    return float(sum(counts) / (max(ends) - start))


def beside[T](peer: Peer, neighbours: int, work: tuple[Any, ...], measure: Callable[[], T]) -> T:
    """Return the result of `measure`, which runs while the neighbours do their work."""
    workers = ready(peer, neighbours, *work)
    found = measure()
    for worker in workers:
        worker.say()
    for worker in workers:
        worker.answer()
    return found


def made_once(peer: Peer, work: str, *args: Any) -> str:
    """Run this work once per peer and arguments, and return the path of its result."""
    path = os.path.join(peer.dir, '-'.join([work, *(os.path.basename(str(arg)) for arg in args)]))
    if not os.path.exists(path):
        answer = peer.ask(work, *args)
        with open(path, 'w') as file:
            json.dump(answer, file)
        peer.wait_for_backup()      # it would run beside the measurement
    return path


def objects(peer: Peer, scale: Scale) -> str:
    return made_once(peer, 'fill', scale(OBJECTS))


def create_root(peer: Peer) -> None:
    """Or concurrent clients would all try at once."""
    made_once(peer, 'fill', 1)


def p99(times: list[float]) -> float:
    return sorted(times)[len(times) * 99 // 100]


# -- commits ------------------------------------------------------------------------------------
def commit(peer: Peer, scale: Scale) -> Figures:
    times = peer.ask('commits', WRITING * scale.factor, 1)
    return {'median, ms': 1e3 * median(times), 'mean, ms': 1e3 * mean(times),
            'p99, ms': 1e3 * p99(times)}


def commit100(peer: Peer, scale: Scale) -> Figures:
    return {'objects/s': 100 / mean(peer.ask('commits', WRITING * scale.factor, 100))}


def large(peer: Peer, scale: Scale) -> Figures:
    return {'MB/s': peer.ask('large', scale(10))}


def concurrent(peer: Peer, scale: Scale) -> Figures:
    create_root(peer)
    return {'commits/s': rate(peer, 8, 'together', WRITING * scale.factor, 10)}


def counter(peer: Peer, scale: Scale) -> Figures:
    made_once(peer, 'make_counter')
    return {'commits/s': rate(peer, 4, 'count', WRITING * scale.factor)}


# -- reads --------------------------------------------------------------------------------------
def pages(peer: Peer, scale: Scale) -> Figures:
    """Load a batch of new pages, and then the previous batch again."""
    path = made_once(peer, 'make_site')

    def batch(number: int) -> float:
        if BATCH * (number + 1) > PAGES:
            raise BenchError('the site has no unseen pages left: use fewer rounds')
        return 1e3 * mean(peer.ask('read_site', path, *range(BATCH * number, BATCH * (number + 1))))

    number = next(peer.turns[path])
    if number == 0:
        batch(0)
    return {'never seen, ms': batch(number + 1), 'seen before, ms': batch(number)}


def consecutive(peer: Peer, scale: Scale) -> Figures:
    """Read each half of the objects with a new client."""
    path = objects(peer, scale)
    count = scale(OBJECTS) // 2
    return {'objects/s': mean(rate(peer, 1, 'read_cold', path, count, first)
                              for first in (0, count))}


def random(peer: Peer, scale: Scale) -> Figures:
    """Use several clients in sequence: one that read much more would gain by read-ahead."""
    path = objects(peer, scale)
    return {'objects/s': mean(rate(peer, 1, 'read_cold', path, scale(3000)) for _ in range(4))}


def random8(peer: Peer, scale: Scale) -> Figures:
    return {'objects/s': rate(peer, 8, 'read_cold', objects(peer, scale), scale(1500))}


def cached(peer: Peer, scale: Scale) -> Figures:
    return {'objects/s': peer.ask('read_again', made_once(peer, 'fill', scale(5000)))}


def prefetch(peer: Peer, scale: Scale) -> Figures:
    return {'objects/s': peer.ask('prefetch', objects(peer, scale))}


def iterate(peer: Peer, scale: Scale) -> Figures:
    return {'transactions/s': peer.ask('iterate_small', made_once(peer, 'small', scale(3000)))}


# -- blobs --------------------------------------------------------------------------------------
def blobs(peer: Peer, scale: Scale) -> Figures:
    """Upload blobs, one per transaction, and download them with a new client."""
    peer.ask('write_blobs', BLOB, 1)        # imports and the start of readers are not measured
    peer.ask('read_blobs', BLOB, 1)
    count = scale(150)
    with Meter(peer) as upload:
        sent = peer.ask('write_blobs', BLOB, count)
    peer.wait_for_backup()
    with Meter(peer) as download:
        received = peer.ask('read_blobs', BLOB, count)
    size = count * BLOB
    return {**upload.transfer('upload', size, *sent), 'written per byte': upload.written / size,
            **download.transfer('download', size, *received)}


def reads_beside_blobs(peer: Peer, scale: Scale) -> Figures:
    paced = 'read_paced', objects(peer, scale), scale(400)
    times = beside(peer, 1, ('keep_uploading_blobs',), lambda: peer.ask(*paced))
    return {'p99, ms': 1e3 * p99(times)}


# -- what a node would carry with a core of its own ---------------------------------------------
def _per_cpu_second(peer: Peer, daemons: list[Any], processes: int, commits: int,
                    *work: Any) -> Figures:
    """Divide the commits by the CPU time of the busiest of these daemons.  Each process does
    `work`, which makes that many `commits`."""
    create_root(peer)
    workers = ready(peer, processes, *work)
    before = [worked(daemon) for daemon in daemons]
    for worker in workers:
        worker.say()
    for worker in workers:
        worker.hear()
    used = max(worked(daemon) - seconds for daemon, seconds in zip(daemons, before, strict=True))
    for worker in workers:
        worker.say()
        worker.answer()
    return {'commits per CPU second': processes * commits / used}


def _cluster_of(peer: Peer) -> Any:
    if not isinstance(peer, NEO) or peer.cluster is None:
        raise BenchError('this benchmark needs separate daemons, unlike those of ' + peer.name)
    return peer.cluster


def storage_capacity(peer: Peer, scale: Scale) -> Figures:
    threads = 4
    count = scale(200)
    return _per_cpu_second(peer, _cluster_of(peer).storages, 2, threads * count,
                           'write_in_threads', threads, count, 10)


def scattered_capacity(peer: Peer, scale: Scale) -> Figures:
    count = scale(150)
    return _per_cpu_second(peer, _cluster_of(peer).storages, 1, count,
                           'edit_scattered', made_once(peer, 'fill', scale(10_000)), count)


def primary_capacity(peer: Peer, scale: Scale) -> Figures:
    masters = _cluster_of(peer).master_daemons
    create_root(peer)
    threads = 4
    count = scale(25)
    work = 'write_in_threads', threads, count, 0
    return beside(peer, 2, ('keep_listening', 50),
                  lambda: _per_cpu_second(peer, masters, 4, threads * count, *work))
