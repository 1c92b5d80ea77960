"""Runs the restores of each size in rounds, and prints their medians."""
import json
from argparse import Namespace
from collections import defaultdict
from contextlib import ExitStack
from statistics import median

from ..checkouts import compile_modules
from ..peers import RelStoragePostgreSQL, of_checkout
from ..rounds import figure
from ..server import NEOServer
from . import site
from .sites import NEOSite, PostgreSQLSite

RESTORES = ['day', 'full', 'erase']
USUAL_RESTORES = ['day', 'full']
SIZES = [100, 1000]         # MB
DAY = 500                   # transactions
ROUNDS = 3
PG_RESTORE = 'pg_restore'
Figures = dict[str, float]          # seconds, by title


def restores(options: Namespace) -> None:
    kinds: list[type[NEOServer]] = [NEOServer]
    if options.against:
        kinds.append(of_checkout(options.against, NEOServer))
    for kind in kinds:
        compile_modules(kind.root)
    results = {}
    for megabytes in options.restores or SIZES:
        results[megabytes] = _medians(megabytes, kinds, options)
        if not options.json:
            _show(megabytes, results[megabytes])
    if options.json:
        print(json.dumps(results, indent=2))


def _medians(megabytes: int, kinds: list[type[NEOServer]],
             options: Namespace) -> dict[str, Figures]:
    """Return the figures of each peer."""
    rounds: dict[str, list[Figures]] = defaultdict(list)
    logs = options.logs / ('%d MB' % megabytes) if options.logs else None
    with ExitStack() as stack:
        source = stack.enter_context(site.written(megabytes))
        sites = {kind: NEOSite(stack.enter_context(kind(options.profiler)), source,
                               options.scale(DAY), logs) for kind in kinds}
        postgresql = None
        if options.peers:
            postgresql = PostgreSQLSite(stack.enter_context(RelStoragePostgreSQL()), source)
        for number in range(options.rounds or (1 if options.quick else ROUNDS)):
            for kind in reversed(kinds) if number % 2 else kinds:
                rounds[kind.name].append(_round(sites[kind], options.workloads))
            if postgresql:
                rounds[RelStoragePostgreSQL.name].append({PG_RESTORE: postgresql.restore()})
    return {peer: {title: median(figures[title] for figures in found) for title in found[0]}
            for peer, found in rounds.items()}


def _round(neo: NEOSite, workloads: list[str]) -> Figures:
    figures = {}
    if 'day' in workloads:
        back, undone = neo.go_back_and_undo()
        figures['Going back a day: the site is stopped'] = back.seconds
        figures['Going back a day: the whole command'] = back.whole_command
        figures['Undoing that: the site is stopped'] = undone.seconds
        figures['Undoing that: the whole command'] = undone.whole_command
    if 'full' in workloads:
        figures['A full restore, with its verification'] = neo.restore()
    if 'erase' in workloads:
        figures['A restore in place that erases'] = neo.erase_and_restore()
    return figures


def _show(megabytes: int, found: dict[str, Figures]) -> None:
    print('%d MB.  Medians.  x N: NEO is N times as fast as the other one.' % megabytes)
    for title, ours in found[NEOServer.name].items():
        line = '%-40s NEO %6s s' % (title, figure(ours))
        others = {peer: figures[title] for peer, figures in found.items()
                  if peer != NEOServer.name and title in figures}
        for name, theirs in (found.get(RelStoragePostgreSQL.name, {}) | others).items():
            line += '  %s %6s  x %.2f' % (name, figure(theirs), theirs / ours)
        print(line, flush=True)
