"""Runs the scenarios on one peer after the other, and prints each row as soon as it is known."""
import json
import re
import shutil
import sys
import time
from argparse import Namespace
from pathlib import Path
from typing import Any

from ..content.plone import ZOPE
from ..peers import NEO, PEERS, BenchError, Peer, of_checkout
from .content import differences
from .scenarios import SCENARIOS, Figures, Run, warm_up
from .users import Site

ZOPES = 4


class Replicated(NEO):
    storages = 3
    replicas = 1


class Redundant(Replicated):
    name = 'NEO, 3 masters'
    masters = 3


class Report:
    """`rows` has the figures by peer and title."""

    def __init__(self, output: Any) -> None:
        self.rows: dict[str, dict[str, Figures]] = {}
        self._output = output
        self._began = time.monotonic()

    def say(self, text: str) -> None:
        print('%4.0f s  %s' % (time.monotonic() - self._began, text), file=self._output, flush=True)

    def add(self, peer: Peer, title: str, figures: Figures) -> None:
        self.rows.setdefault(peer.name, {})[title] = figures
        values = ', '.join('%s: %g' % (name, round(value, 2)) for name, value in figures.items())
        self.say('%s | %s | %s' % (peer.name, title, values))

    def verify(self) -> None:
        wrong = [name for name, rows in self.rows.items() if rows['comparison']['differences']]
        if wrong:
            raise BenchError('the site differs from what its editors were told: %s'
                             % '; '.join(wrong))


def run_scenario(name: str, run: Run, report: Report) -> None:
    before = run.site.counters()
    for title, figures in SCENARIOS[name](run):
        report.add(run.peer, '%s: %s' % (name, title), figures)
    counters = run.site.counters()
    counters.subtract(before)
    report.add(run.peer, name + ': Zopes', dict(counters))


def compare(peer: Peer, site: Site, report: Report) -> None:
    found = ZOPE.ask(peer, 'inventory')
    problems = ['content of ' + line for line in differences(site.expected, found['content'])]
    problems += ['catalog entry of ' + line for line in found['catalog']]
    report.add(peer, 'comparison', {'items': len(found['content']), 'differences': len(problems)})
    for problem in problems:
        report.say(problem)


def measure(peer: Peer, scenarios: list[str], options: Namespace, report: Report) -> None:
    source = ZOPE.editors_site()
    peer.ask('copy_blobs', source / 'Data.fs', source / 'blobs')
    peer.dismiss()
    content = json.loads((source / 'content.json').read_text())
    with ZOPE.serving(peer, ZOPES) as ports:
        site = Site(ports, content)
        if not options.quick:
            warm_up(site)
        report.say('%s is ready' % peer.name)
        for name in scenarios:
            run_scenario(name, Run(peer, site, options.requests, options.rounds), report)
    compare(peer, site, report)


def keep_logs(peer: Peer, directory: Path) -> None:
    directory /= re.sub(r'\W+', '-', peer.name)
    directory.mkdir(parents=True, exist_ok=True)
    for path in Path(peer.dir).glob('*.log'):
        shutil.copy(path, directory)


def plan(options: Namespace) -> dict[type[Peer], list[str]]:
    """Return the scenarios of each kind of peer."""
    kinds: list[type[Peer]] = [Replicated]
    kinds += [of_checkout(checkout, Replicated) for checkout in options.checkouts]
    kinds += [PEERS[name] for name in options.peers]
    common = [name for name in SCENARIOS if name in options.workloads and name != 'failover']
    planned = {kind: common for kind in kinds if common}
    if 'failover' in options.workloads:
        planned[Redundant] = ['failover']
    return planned


def editors(options: Namespace) -> None:
    report = Report(sys.stderr if options.json else sys.stdout)
    ZOPE.warm_up()
    ZOPE.editors_site()
    report.say('Plone is ready')
    for kind, scenarios in plan(options).items():
        with kind(options.profiler) as peer:
            try:
                measure(peer, scenarios, options, report)
            finally:
                if options.logs:
                    keep_logs(peer, options.logs)
    if options.json:
        print(json.dumps(report.rows, indent=2))
    report.verify()
