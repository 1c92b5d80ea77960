"""The table of docs/speed.md: `tools/bench --table`."""
import sys
import time
from collections.abc import Iterator
from typing import Any

from .peers import NEO, PEERS, Peer
from .rounds import Medians, Servers, measure_within, times_as_fast
from .workloads import WORKLOADS, Workload

PART = 5                    # a round here is this many times shorter
TABLE_PEERS = ['zeo', 'relstorage-mysql', 'relstorage-postgresql']
TABLE = ['commit', 'commit100', 'large', 'concurrent', 'counter', 'pages', 'site', 'prefetch',
         'read', 'readers', 'hot', 'iterate', 'import', 'blobs-1m', 'random', 'replicas',
         'catch-up']


def number(value: float) -> str:
    return '%.1f' % value if value < 100 else '%.0f' % value if value < 10_000 else f'{value:,.0f}'


def rows(workload: Workload, found: dict[str, Medians],
         kinds: list[type[Peer]]) -> Iterator[str]:
    ours = found[kinds[0].name]
    for column, (title, unit) in enumerate(workload.figures):
        if 'p99' in title:
            continue
        is_time = unit in ('ms', 's')
        cells = [title[0].upper() + title[1:] + ('' if is_time else ', ' + unit)]
        for kind in kinds:
            figures = found.get(kind.name)
            if not figures:
                cells.append('–')
                continue
            cell = number(figures[column]) + (' ' + unit if is_time else '')
            if kind is not kinds[0] and ours:
                cell += ' (× %.1f)' % times_as_fast(unit, ours[column], figures[column])
            cells.append(cell)
        yield '| %s |' % ' | '.join(cells)


def header(kinds: list[type[Peer]]) -> str:
    return '| | %s |\n|%s' % (' | '.join(kind.name for kind in kinds), '---|' * (len(kinds) + 1))


def table(options: Any, servers: Servers) -> None:
    """Print the table line by line.  Each workload gets an equal share of the remaining time."""
    end = time.monotonic() + 60 * options.minutes
    usual: list[type[Peer]] = [NEO]
    kinds: list[type[Peer]] = []
    for peer in options.peers:
        try:
            servers.of(PEERS[peer])
            usual.append(PEERS[peer])
        except Exception as e:
            print('%s is left out: %s' % (PEERS[peer].name, e), file=sys.stderr)
    for done, name in enumerate(options.workloads):
        workload = WORKLOADS[name]
        before, kinds = kinds, list(workload.peers or usual)
        if kinds != before:
            print('%s%s' % ('\n' if before else '', header(kinds)), flush=True)
        seconds = (end - time.monotonic()) / (len(options.workloads) - done)
        found = measure_within(seconds, workload, kinds, servers, options)
        for line in rows(workload, found, kinds):
            print(line, flush=True)
