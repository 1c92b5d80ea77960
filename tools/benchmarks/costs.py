"""What NEO uses of the processors for one thing, by process: `tools/bench --costs`.

This tells what limits NEO, and depends little on who else uses the machine: each thing is done a
few times at once, again and again, and the cheapest of these samples count.  What ZODB and the
system do in these processes is included.  The client is this process.
"""
import json
import os
import time
from collections.abc import Callable, Iterator
from typing import Any

from .peers import NEO, worked
from .rounds import Servers
from .work import Work

from ZODB.utils import p64

CHEAPEST = 10               # one of so many samples is not disturbed
Samples = Iterator[int]     # how often it was done since the last one


def commits(work: Any, objects: int, times: int, samples: int) -> Samples:
    items = work.add(objects)
    for _ in range(1 + samples):
        for _ in range(times):
            work.commit(items)
        yield times * objects


def large(work: Any, samples: int) -> Samples:
    item, = work.add(1)
    for _ in range(1 + samples):
        item.data = os.urandom(4 << 20)
        work.manager.commit()
        yield 1


def reads(work: Any, oids: list[int], size: int, prefetch: bool) -> Samples:
    for start in range(0, len(oids), size):
        some = [p64(oid) for oid in oids[start:start + size]]
        if prefetch:
            work.connection.prefetch(some)
        for oid in some:
            work.connection.get(oid).data                       # noqa: B018
        yield len(some)


def cheapest(samples: Samples, clocks: list[Callable[[], float]]) -> list[int]:
    """Microseconds by each clock."""
    found, before = [], None
    for times in samples:
        now = [clock() for clock in clocks]
        if before is not None:          # the first sample tells only where the next one begins
            found.append([1e6 * (b - a) / times for a, b in zip(before, now)])
        before = now
    found.sort(key=sum)
    return [round(value) for value in found[len(found) // CHEAPEST]]


def costs(options: Any, servers: Servers) -> None:
    peer = servers.of(NEO)
    assert isinstance(peer, NEO)
    scale = options.scale
    processes = {daemon.name: daemon for daemon in peer.processes()}
    clocks = [time.process_time, *[lambda name=name: worked(processes[name])
                                   for name in ('storage1', 'master')]]
    maker = Work('NEO', peer.address)
    oids = maker.fill(2 * scale(3000))
    maker.close()
    work = Work('NEO', peer.address)
    work.open(len(oids) + 1000)
    found = {title: cheapest(samples, clocks) for title, samples in {
        'commit of one object of 1 KiB': commits(work, 1, 5, scale(80)),
        'one object of 1 KiB, in a commit of 100': commits(work, 100, 1, scale(60)),
        'commit of an object of 4 MiB': large(work, scale(20)),
        'cold read, one by one': reads(work, oids[::2], 50, False),
        'prefetched read': reads(work, oids[1::2], 100, True)}.items()}
    work.close()
    if options.json:
        print(json.dumps(found, indent=2))
        return
    print('| Microseconds of a processor | client | storage | master |\n|---|---|---|---|')
    for title, figures in found.items():
        print('| %s | %s |' % (title[0].upper() + title[1:],
                               ' | '.join([f'{value:,}' for value in figures])))
