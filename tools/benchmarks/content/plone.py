"""Workloads on a real Plone.  All peers get the same site and requests; see plone_work.py."""
import atexit
import os
import shutil
import subprocess
import sys
import tempfile
from collections.abc import Iterator
from contextlib import contextmanager
from pathlib import Path
from statistics import median
from typing import Any

from ..peers import ROOT, Peer, Worker, end_with_parent
from ..rounds import Figures, Scale
from ..workloads import made_once
from .installation import PYTHON, VENV, install
from .meter import Meter

SITES = VENV / 'bench-sites-2'      # count up when sites.py generates something else
FILE = 30_000_000                   # bytes
Sample = dict[str, float]


class Zope:
    """The process of plone_work.py, which is started when it is needed, and after a failure."""

    def __init__(self) -> None:
        self._process: Any = None
        self._is_warm = False

    def _worker(self) -> Worker:
        if self._process is None or self._process.poll() is not None:
            self._start()
        return Worker(self._process)

    def _start(self) -> None:
        install()
        home = Path(tempfile.mkdtemp(prefix='bench-'))
        atexit.register(shutil.rmtree, home, ignore_errors=True)
        with open(home / 'zope.log', 'wb') as log:
            self._process = subprocess.Popen(
                [PYTHON, '-m', 'benchmarks.content.plone_work'], cwd=home, text=True,
                stdin=subprocess.PIPE, stdout=subprocess.PIPE, stderr=log,
                env={**os.environ, 'PYTHONPATH': str(ROOT / 'tools')}, preexec_fn=end_with_parent)
        atexit.register(self._process.kill)
        self._process.errors = lambda: (home / 'zope.log').read_text(errors='replace')[-4000:]
        self._is_warm = False

    def _generated(self, name: str, *args: Path) -> Path:
        path = SITES / name
        if not path.exists():
            worker = self._worker()
            print('generating %s' % path, file=sys.stderr)
            SITES.mkdir(exist_ok=True)
            with tempfile.TemporaryDirectory(dir=SITES) as directory:
                worker.begin(name, Path(directory, name), *args)
                worker.answer()
                Path(directory, name).rename(path)
        return path

    def site(self) -> Path:
        return self._generated('site')

    def editors_site(self) -> Path:
        return self._generated('editors-site', self.site())

    def warm_up(self) -> Worker:
        worker = self._worker()
        if not self._is_warm:
            worker.begin('warm-up', self.site())
            worker.answer()
            self._is_warm = True
        return worker

    def ask(self, peer: Any, work: str, argument: str = '', *numbers: int) -> Any:
        """Return the result of a work that has no measured parts."""
        worker = self.warm_up()
        worker.begin(work, peer.root, peer.name, peer.contact, argument, *numbers)
        result = worker.hear()
        worker.answer()
        return result

    @contextmanager
    def serving(self, peer: Peer, count: int) -> Iterator[list[int]]:
        """Run Zopes that log to the peer's directory, and yield their HTTP ports."""
        worker = self.warm_up()
        peer.clients.append(worker.client)      # so that all are killed after a failure
        yield self.ask(peer, 'start-zopes', peer.dir, count)
        worker.begin('stop-zopes')
        worker.answer()
        peer.clients.remove(worker.client)

    def measure(self, peer: Any, work: str, *numbers: int) -> list[Sample]:
        """Return the figures of each measured part of a work."""
        site, worker = self.site(), self.warm_up()
        made_once(peer, 'copy_blobs', site / 'Data.fs', site / 'blobs')
        seed, samples = '%s-%d' % (work, next(peer.turns[work])), []
        peer.clients.append(worker.client)      # so that it is killed if it fails or is too slow
        worker.begin(work, peer.root, peer.name, peer.contact, seed, *numbers)
        while worker.hear():
            with Meter(peer) as meter:
                worker.say()
                sample = worker.hear()
            worker.say()
            samples.append({**sample, 'servers': meter.cpu})
        peer.clients.remove(worker.client)
        return samples


ZOPE = Zope()


class WithSite(Peer):
    """Servers of their own, since the site is imported into an empty database."""


def milliseconds(title: str, samples: list[Sample]) -> Figures:
    parts = {'seconds': '', 'client': ': Zope CPU', 'servers': ': server CPU', 'commit': ': commit'}
    return {'%s%s, ms' % (title, part): 1e3 * median(sample[key] for sample in samples)
            for key, part in parts.items()}


def pages(peer: Peer, scale: Scale) -> Figures:
    samples = ZOPE.measure(peer, 'pages', scale(3))
    return milliseconds('cold', samples[0::2]) | milliseconds('warm', samples[1::2])


def edits(peer: Peer, scale: Scale) -> Figures:
    return milliseconds('edit', ZOPE.measure(peer, 'edits', scale(5)))


def files(peer: Peer, scale: Scale) -> Figures:
    count = scale(2)
    samples = ZOPE.measure(peer, 'files', count, FILE)
    return milliseconds('upload', samples[:count]) | milliseconds('download', samples[count:])
