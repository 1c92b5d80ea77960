"""What maintenance costs on three storages with a replica: `tools/bench --maintenance`.

Bytes are those on the loopback device, which is private if the tool runs as root.  CPU time is that
of all daemons and commands together.
"""
import json
import re
import shutil
import subprocess
import time
from argparse import Namespace
from collections.abc import Callable, Iterator
from contextlib import ExitStack, contextmanager
from pathlib import Path
from typing import Any

from . import history_free, launch
from .network import CLONE_NEWNET, LIBC, NAMESPACE
from .peers import NEO, BenchError, of_checkout

from neo.local.process import poll

PATIENCE = 3600             # seconds that no operation should take
POLL = 0.1
VISITS = 500                # commits that a pack leaves nothing of
REWRITTEN = 100_000         # objects of the history-free site, at most
Figures = dict[str, float]
Rows = Iterator[tuple[str, Figures]]


class ThreeStorages(NEO):
    storages, replicas = 3, 1


@contextmanager
def private_loopback() -> Iterator[None]:
    """Enter a new network namespace, if that is allowed."""
    with ExitStack() as stack:
        if shutil.which('ip'):
            before = stack.enter_context(open(NAMESPACE, 'rb'))
            if not LIBC.unshare(CLONE_NEWNET):
                stack.callback(LIBC.setns, before.fileno(), CLONE_NEWNET)
                subprocess.run(['ip', 'link', 'set', 'lo', 'up'], check=True)
        yield


def transferred() -> int:
    lines = Path('/proc/thread-self/net/dev').read_text().splitlines()
    return next(int(line.split()[1]) for line in lines if line.split()[0] == 'lo:')


class Site:
    """Runs the operations on one cluster, in the order of `rows`."""

    def __init__(self, peer: Any, objects: int) -> None:
        self._peer, self._cluster, self._objects = peer, peer.cluster, objects

    def _cost(self, operation: Callable[..., object], *arguments: object) -> Figures:
        self._peer.dismiss()
        before = time.perf_counter(), self._peer.worked(), transferred()
        operation(*arguments)
        return {'s': time.perf_counter() - before[0], 'CPU s': self._peer.worked() - before[1],
                'MB': (transferred() - before[2]) / 1e6}

    def _neoctl(self, *arguments: str) -> None:
        done = launch.run([*self._cluster.neoctl, *arguments], capture_output=True, text=True)
        if done.returncode:
            raise BenchError('neoctl %s failed: %s' % (' '.join(arguments), done.stderr[-2000:]))

    def _wait(self, condition: Callable[[], object], what: str) -> None:
        if not poll(condition, PATIENCE, POLL):
            raise BenchError('%s does not finish' % what)

    def _check(self) -> None:
        master = self._cluster.master
        start = len(master.log())
        self._neoctl('check', ':')
        self._wait(lambda: re.search('the check of .* (finished|ended)', master.log()[start:]),
                   'the check')

    def _catch_up(self, storage: Any) -> Figures:
        """Start a storage.  The time counts from the moment at which it listens."""
        self._peer.dismiss()
        before = transferred()
        self._cluster.start([storage])
        storage.wait_up()
        return self._cost(self._wait, self._cluster.is_complete, 'the catch-up') | {
            'MB': (transferred() - before) / 1e6}

    def rows(self) -> Rows:
        peer, storage = self._peer, self._cluster.storages[-1]
        storage.kill()
        peer.ask('populate', self._objects)
        found = self._catch_up(storage)
        yield 'catch-up of everything', found | {'MB/s': found['MB'] / found['s']}
        yield 'neoctl check', self._cost(self._check)
        yield 'neoctl top', self._cost(self._neoctl, 'top')
        yield 'first pack with garbage collection', self._cost(self._neoctl, 'pack')
        peer.ask('edit', 10, max(1, self._objects // 1000))
        yield 'the same after 1 % changed', self._cost(self._neoctl, 'pack')
        storage.kill()
        peer.ask('edit', 10, 10)
        self._neoctl('pack')
        yield 'catch-up after ten commits and a pack', self._catch_up(storage)
        peer.ask('rewrite_blobs')
        peer.ask('count_visits', VISITS)
        yield 'pack --no-gc with a blob', self._cost(self._neoctl, 'pack', '--no-gc')
        yield 'what that left of %d overwriting commits' % VISITS, {
            'transactions': peer.ask('visits_left')}


def all_rows(kind: Any, options: Namespace) -> Rows:
    with kind(options.profiler) as peer:
        yield from Site(peer, options.maintenance).rows()
    if kind is ThreeStorages:           # another checkout may have no policies
        with kind(options.profiler) as peer:
            yield from history_free.rows(peer, min(options.maintenance, REWRITTEN))


def maintenance(options: Namespace) -> None:
    kinds = [ThreeStorages, *([of_checkout(options.against, ThreeStorages)]
                              if options.against else [])]
    results: dict[str, dict[str, Figures]] = {}
    with private_loopback():
        for kind in kinds:
            if not options.json:
                print('%s, %d objects of 500 bytes:' % (kind.name, options.maintenance))
            for title, figures in all_rows(kind, options):
                results.setdefault(kind.name, {})[title] = figures
                if not options.json:
                    print('    %-45s %s' % (title, ', '.join([
                        '%.*f %s' % (0 if value >= 100 or value % 1 == 0 else 2, value, unit)
                        for unit, value in figures.items()])), flush=True)
    if options.json:
        print(json.dumps(results, indent=2))
