"""Detects performance regressions: `tools/bench --check`.

Machine speed affects NEO and ZEO alike, so their ratio is compared with the one stored in RATIOS.
For replicas and read-ahead, the ratio is that of NEO with and without them.  It compares:

 - the CPU time of servers and clients;
 - for the workloads in PARTS, the fastest of many short parts, since other load on the machine
   disturbs most parts but not all;
 - for other workloads, the total time, which is ignored while the machine is busy.

Files are kept in memory if there is enough, because disk load varies constantly.  An fsync is free
there; use `tools/bench --against` to detect an extra one.
"""
import os
import tempfile
import time
import tomllib
from collections.abc import Callable
from itertools import chain
from pathlib import Path
from statistics import median
from typing import Any, NamedTuple

from .peers import NEO, NEO2, ZEO, NEONotAhead, Peer, TooSlow
from .rounds import Servers, times_as_fast
from .workloads import WORKLOADS, Scale, Workload, catch_up, made_once, oids

from neo.tests.servers.mariadb import in_memory

RATIOS = Path(__file__).with_name('ratios.toml')


def megabytes(peer: NEO | ZEO, scale: Scale) -> list[float]:
    """Return the seconds to replicate one megabyte or, for ZEO (no replicas), to commit it."""
    if isinstance(peer, ZEO):
        return [seconds / 0.512 for seconds in peer.ask('commits', scale(200), 500)]
    return [1 / speed for speed in catch_up(peer, scale)]


# Each returns the durations of comparable parts.
PARTS: dict[str, Callable[[Any, Scale], list[float]]] = {
    'commit': lambda peer, scale: peer.ask('commits', scale(1000), 1),
    'commit10': lambda peer, scale: peer.ask('commits', scale(500), 10),
    'read': lambda peer, scale: peer.ask('read_parts', oids(peer, scale), 5),
    'prefetch': lambda peer, scale: peer.ask('read_parts', oids(peer, scale), 20, 'named'),
    'site': lambda peer, scale: peer.ask(
        'read_site', made_once(peer, 'make_site'), *[0] * scale(50)),
    'replicas': lambda peer, scale: peer.ask('commits', scale(1000), 1),
    'catch-up': megabytes}
QUICK = [*PARTS, 'commit100', 'large', 'concurrent', 'counter', 'pages', 'readers', 'random', 'hot',
         'iterate', 'import', 'blobs-1m']
# What is compared with what, if not NEO with ZEO.
PAIRS: dict[str, tuple[type[Peer], type[Peer]]] = {
    'random': (NEO, NEONotAhead), 'replicas': (NEO2, NEO), 'catch-up': (NEO2, ZEO)}
Kept = dict[str, float]     # what: ratio
FASTEST = 100               # one part in this many is undisturbed
PART = 10                   # a turn is this many times shorter than a round
SECONDS = 220               # for all workloads …
AGAIN = 60                  # … and for those that seem to be slower
TURNS = 7                   # at most, and one before them that is not counted
FEWEST = 3                  # ratios needed for a conclusion
BUSY = 0.2                  # share of CPU used by other processes
TOLERATED = 0.15            # part of a ratio
QUARTER = 0.8               # what is left of a ratio when NEO takes a quarter longer


class Turn(NamedTuple):
    """What was measured, by the kind of peer."""
    figures: dict[type[Peer], list[float]]
    worked: dict[type[Peer], float]         # CPU seconds
    quiet: bool                             # others used little of the machine


def used() -> float:
    """Return the total CPU seconds used on this machine."""
    with open('/proc/stat') as file:
        user, nice, system, idle, waiting, *more = map(int, file.readline().split()[1:9])
    return (user + nice + system + sum(more)) / os.sysconf('SC_CLK_TCK')


def pair(name: str) -> tuple[type[Peer], type[Peer]]:
    return PAIRS.get(name, (NEO, ZEO))


def turn(name: str, servers: Servers, scale: Scale, kinds: list[type[Peer]],
         seconds: float) -> Turn:
    workload = Workload(PARTS[name], TURNS) if name in PARTS else WORKLOADS[name]
    figures, worked = {}, {}
    start, before = time.monotonic(), used()
    for kind in kinds:
        figures[kind] = servers.round(workload, kind, scale, seconds)
        worked[kind] = servers.worked
    others = used() - before - sum(worked.values())
    return Turn(figures, worked,
                others < BUSY * len(os.sched_getaffinity(0)) * (time.monotonic() - start))


def fastest(turns: list[Turn], kind: type[Peer]) -> float:
    """Return the duration of an undisturbed part."""
    parts = sorted(chain.from_iterable(turn.figures[kind] for turn in turns))
    return parts[len(parts) // FASTEST]


def ratios(name: str, turns: list[Turn]) -> dict[str, list[float]]:
    """Return {name: [ratio of each turn]}.  Above 1, NEO is faster or uses less CPU."""
    ours, theirs = pair(name)
    found = {'use of the processors': [
        turn.worked[theirs] / max(0.001, turn.worked[ours]) for turn in turns]}
    if name in PARTS:
        thirds = [turns[i::FEWEST] for i in range(FEWEST) if turns[i::FEWEST]]
        found['time'] = [fastest(some, theirs) / fastest(some, ours) for some in thirds]
    else:
        for column, (title, unit) in enumerate(WORKLOADS[name].figures):
            found[title] = [
                times_as_fast(unit, turn.figures[ours][column], turn.figures[theirs][column])
                for turn in turns if turn.quiet]
    return {'%s: %s' % (name, what): ratios for what, ratios in found.items()}


def measure(names: list[str], options: Any, seconds: float) -> dict[str, list[float]]:
    """Return the `ratios` of all workloads.  They alternate, so that a burst of load affects only
    one turn of each."""
    found: dict[str, list[Turn]] = {name: [] for name in names}
    end = time.monotonic() + seconds
    with Servers() as servers:
        for number in range(1 + (options.rounds or TURNS)):
            for name in names:
                if time.monotonic() > end:
                    break
                try:
                    done = turn(name, servers, options.scale,
                                list(pair(name))[::-1 if number % 2 else 1], seconds / 4)
                except TooSlow:
                    continue
                if number:                  # the first turn only creates the data
                    found[name].append(done)
    return {what: each for name, turns in found.items()
            for what, each in ratios(name, turns).items()}


def slower(found: dict[str, list[float]], kept: Kept) -> dict[str, float]:
    """Return {name: ratio} where three quarters of the turns are slower; noise affects fewer."""
    return {what: median(turns) for what, turns in found.items()
            if what in kept and len(turns) >= FEWEST
            and sorted(turns)[len(turns) * 3 // 4] < kept[what] * (1 - TOLERATED)}


def unsure(found: dict[str, list[float]]) -> list[str]:
    """Return the workloads whose turns are too noisy or too few to reveal a 25 % slowdown."""
    return [what for what, turns in found.items() if len(turns) < FEWEST or not slower(
        {what: [QUARTER * ratio for ratio in turns]}, {what: median(turns)})]


def check(options: Any) -> int:
    kept = tomllib.loads(RATIOS.read_text()) if RATIOS.exists() else {}
    tempfile.tempdir = in_memory()
    if options.update:
        return update(measure(options.workloads, options, SECONDS), kept)
    known = {what.partition(':')[0] for what in kept}
    new = [name for name in options.workloads if name not in known]
    if new:
        print('no ratios are kept of these yet; when this machine does nothing else, run:'
              ' tools/bench --check --update -- ' + ' '.join(new))
    found = measure([name for name in options.workloads if name in known], options, SECONDS)
    found = {what: turns for what, turns in found.items() if what in kept}
    worse = slower(found, kept)
    if worse:
        names = list(dict.fromkeys(what.partition(':')[0] for what in worse))
        again = slower(measure(names, options, AGAIN), kept)
        worse = {what: again[what] for what in worse if what in again}
    for what, ratio in worse.items():
        print('slower: %s: x %.2f of %s, was x %.2f' % (
            what, ratio, pair(what.partition(':')[0])[1].name, kept[what]))
    unknown = [what for what in unsure(found) if what not in worse]
    if unknown:
        print('others disturb this machine too much to tell: ' + ', '.join(unknown))
    print('%d of %d ratios compared, %d worse' % (
        len(found) - len(unknown), len(kept), len(worse)))
    return 1 if worse else 0


def update(found: dict[str, list[float]], kept: Kept) -> int:
    """Store the measured ratios, and keep those of other workloads."""
    names = {what.partition(':')[0] for what in found}
    kept = {what: ratio for what, ratio in kept.items()
            if what.partition(':')[0] in set(QUICK) - names}
    for what, turns in found.items():
        if len(turns) >= FEWEST:
            kept[what] = round(median(turns), 2)
            print('%-60s x %5.2f  (%.2f to %.2f)%s' % (
                what, kept[what], min(turns), max(turns),
                ': not steady' if unsure({what: turns}) else ''))
        else:
            print('%-60s not measured: others use this machine' % what)
    lines = ['# What: how many times as fast as the other one of PAIRS in check.py.',
             '# Written by tools/bench --check --update.',
             *['"%s" = %g' % (what, kept[what]) for what in sorted(kept)]]
    RATIOS.write_text('\n'.join(lines) + '\n')
    return 0
