"""What a backup and a busy site cost each other: `tools/bench --backup-impact`.

Each ratio is the median of pairs that are measured one right after the other.
"""
import json
import os
import shutil
import subprocess
import sys
import tempfile
import time
from collections.abc import Callable, Iterator
from contextlib import contextmanager
from functools import partial
from statistics import median
from typing import Any

from . import launch
from .backup import Figures, run
from .pack import commits
from .peers import NEO, ROOT, BenchError
from .work import make_file_with_blobs

from neo.backup.store.directory import Directory
from neo.cluster.ids import time_of

# The seconds that the application spends between two commits.
SITES = {'10 ms between commits': .01, 'commits without a pause': 0.0}
LARGE = .15                     # of the database: the size of its largest blob
POLL = .02                      # seconds


class Setup:

    def __init__(self, peer: NEO, usual: float) -> None:
        self.peer, self.usual, self.path = peer, usual, os.path.join(peer.dir, 'backup')
        self.neobackup = [sys.executable, str(ROOT / 'neobackup'), self.path, '-m', peer.address,
                          '-c', 'bench']

    def first_backup(self) -> float:
        shutil.rmtree(self.path, ignore_errors=True)
        return run(*self.neobackup)[0]

    def pair(self, pause: float) -> tuple[float, float]:
        """Return the speed of a first backup, and the rate of commits during it, each in percent of
        what it is without the other."""
        alone, wait = self.first_backup(), partial(time.sleep, self.usual)
        shutil.rmtree(self.path)
        _, before = commits(self.peer, wait, pause)
        seconds, during = commits(self.peer, self.first_backup, pause)
        _, after = commits(self.peer, wait, pause)
        return 100 * alone / seconds, 200 * during / (before + after)

    @contextmanager
    def following(self) -> Iterator[Callable[[], Directory]]:
        """Run `--follow --full`, and yield a function that returns the directory as it is now."""
        directory = Directory(self.path)

        def look() -> Directory:
            if process.poll() is not None:
                raise BenchError('neobackup --follow has exited')
            directory.refresh()
            return directory
        with launch.popen([*self.neobackup, '--follow', '--full'], stdout=subprocess.DEVNULL,
                          stderr=subprocess.DEVNULL) as process:
            try:
                yield look
            finally:
                process.terminate()

    def lags(self, megabytes: float) -> Figures:
        """Return the longest times for which a commit was not backed up."""
        with self.following() as look:
            started = time.time()
            _lag(look, lambda: time_of(_last(look())) > started)
            found = {'lag of --follow during a full backup (s)': _lag(
                look, lambda: look().branches[-1].copy > 1 and look().branches[-1].complete)}
            end = time.time() + self.usual      # the new backup is compared with the old one
            found['lag of --follow afterwards (s)'] = _lag(look, lambda: time.time() > end)
            self.peer.ask('large_blob', megabytes)
            committed = time.time()
            found['lag of --follow behind a new blob of %.0f MB (s)' % megabytes] = _lag(
                look, lambda: time_of(_last(look())) > committed)
            full = look().branches[-1].files
        found['files of that full backup'] = 1 + [file.complete for file in full].index(True)
        return found


def _last(directory: Directory) -> int:
    assert directory.current
    return directory.current.last


def _lag(look: Callable[[], Directory], is_over: Callable[[], bool]) -> float:
    """Return the highest age of the last transaction in the backup, while commits never stop."""
    longest = 0.0
    while True:
        longest = max(longest, time.time() - time_of(_last(look())))
        if is_over():
            return longest
        time.sleep(POLL)


def backup_impact(options: Any) -> None:
    size, found = options.backup_impact, {}
    with NEO() as peer:
        with tempfile.TemporaryDirectory(prefix='bench-') as folder:
            make_file_with_blobs(folder + '/Data.fs', folder + '/blobs', int(size * (1 - LARGE)))
            run(sys.executable, ROOT / 'neomigrate', '--no-check', '-s', folder + '/Data.fs', '-b',
                folder + '/blobs', '-d', peer.address, '-c', 'bench')
        peer.ask('large_blob', size * LARGE)
        setup = Setup(peer, .3 if options.quick else 3.0)
        for site, pause in SITES.items():
            speeds, rates = zip(*[setup.pair(pause) for _ in range(1 if options.quick else 3)])
            found['%s: speed of the backup (%%)' % site] = median(speeds)
            found['%s: commits meanwhile (%%)' % site] = median(rates)
        found |= commits(peer, partial(setup.lags, size * LARGE), .01)[0]
    if options.json:
        print(json.dumps(found, indent=2))
        return
    print('neobackup with its default share, %d MB:' % size)
    for title, value in found.items():
        print('    %-55s %.*f' % (title, 2 * title.endswith('(s)'), value))
