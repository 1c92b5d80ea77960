"""Measures the costs of this checkout and of another one, and prints them side by side."""
import json
from argparse import Namespace
from collections import defaultdict
from contextlib import ExitStack
from pathlib import Path
from typing import Any

from ..checkouts import compile_modules
from ..peers import ROOT, of_checkout
from ..restores import site
from ..rounds import figure
from . import idle, restore
from .idle import Figures
from .servers import BucketServer, ContainedServer

from neo.tests.servers.seaweedfs import SeaweedFS

IDLE_MINUTES = 2
SIZE = 300                  # MB
QUICK_SECONDS, QUICK_SIZE = 15, 2


def costs(options: Namespace) -> None:
    roots = {'NEO': ROOT}
    if options.against:
        roots['NEO of ' + options.against.name] = options.against
    for root in roots.values():
        compile_modules(root)
    results: dict[str, Figures] = defaultdict(dict)
    with SeaweedFS() as store:
        if 'idle' in options.workloads:
            seconds = QUICK_SECONDS if options.quick else 60 * (options.minutes or IDLE_MINUTES)
            for name, figures in _idle(roots, store, seconds):
                results[name].update(figures)
        if 'restore' in options.workloads:
            megabytes = options.costs or (QUICK_SIZE if options.quick else SIZE)
            for name, figures in _restore(roots, store, megabytes):
                results[name].update(figures)
    if options.json:
        print(json.dumps(results, indent=2))
    else:
        _show(results)


def _started(stack: ExitStack, root: Path, kind: type[ContainedServer], *arguments: object) -> Any:
    return stack.enter_context(of_checkout(root, kind)(*arguments))


def _idle(roots: dict[str, Path], store: SeaweedFS, seconds: float) -> list[tuple[str, Figures]]:
    with ExitStack() as stack:
        servers = [_started(stack, root, ContainedServer) for root in roots.values()]
        servers += [_started(stack, root, BucketServer, store) for root in roots.values()]
        return list(zip([*roots, *roots], idle.measure(servers, seconds)))


def _restore(roots: dict[str, Path], store: SeaweedFS, megabytes: int) -> list[tuple[str, Figures]]:
    with ExitStack() as stack:
        source = stack.enter_context(site.written(megabytes))
        servers = {name: _started(stack, root, BucketServer, store) for name, root in roots.items()}
        for server in servers.values():
            restore.lose_volume(server, source)
        return [(name, restore.measure(server, source)) for name, server in servers.items()]


def _show(results: dict[str, Figures]) -> None:
    print('x N: the other one takes N times as much as NEO.')
    for title, ours in results.pop('NEO').items():
        line = '%-40s NEO %8s' % (title, figure(ours))
        for name, figures in results.items():
            line += '  %s %8s  x %.2f' % (name, figure(figures[title]), figures[title] / ours)
        print(line, flush=True)
