"""CPU cost of each operation, by process: `tools/bench --costs`.

This shows what limits NEO, and depends little on other load: each operation runs in many small
samples, and the cheapest samples count.  ZODB's and the kernel's work in these processes is
included.  This process is the client.
"""
import json
import os
import time
from collections.abc import Callable, Iterator
from typing import Any

from .peers import NEO, NEONotAhead, worked
from .rounds import Servers
from .work import Work

from ZODB.utils import p64

CHEAPEST = 10               # one sample in this many is undisturbed
Samples = Iterator[int]     # operations since the previous sample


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
    """Return the microseconds per operation, by each clock."""
    found, before = [], None
    for times in samples:
        now = [clock() for clock in clocks]
        if before is not None:          # the first sample is only a baseline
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
    work = Work(NEONotAhead.name, peer.address)     # each read needs its own request
    work.open(len(oids) + 1000)
    ahead, compressing = Work(NEO.name, peer.address), Work('NEO, compressing', peer.address)
    ahead.open(len(oids) + 1000)
    compressing.open()
    found = {title: cheapest(samples, clocks) for title, samples in {
        'commit of one object of 1 KiB': commits(work, 1, 5, scale(80)),
        'one object of 1 KiB, in a commit of 100': commits(work, 100, 1, scale(60)),
        'commit of an object of 4 MiB': large(work, scale(20)),
        'cold read, one by one': reads(work, oids[::2], 50, False),
        'prefetched read': reads(work, oids[1::2], 100, True),
        'cold read with read-ahead': reads(ahead, oids, len(oids) // 3, False),
        'one object of 1 KiB, in a commit of 100, with `compress`':
            commits(compressing, 100, 1, scale(60)),
        'commit of an object of 4 MiB, with `compress`': large(compressing, scale(20))}.items()}
    for client in work, ahead, compressing:
        client.close()
    if options.json:
        print(json.dumps(found, indent=2))
        return
    print('| Microseconds of a processor | client | storage | master |\n|---|---|---|---|')
    for title, figures in found.items():
        print('| %s | %s |' % (title[0].upper() + title[1:],
                               ' | '.join([f'{value:,}' for value in figures])))
