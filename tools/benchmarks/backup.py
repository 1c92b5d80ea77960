"""Compares a full backup and a restore with those of the peers: `tools/bench --backup`.

All peers have the same history, half text and half random blobs.  Each time includes a `sync` after
the command, because only neobackup waits for the disk itself.
"""
import json
import os
import re
import select
import subprocess
import sys
import tempfile
import time
from contextlib import suppress
from pathlib import Path
from typing import Any

from . import launch
from .peers import NEO, BenchError, RelStoragePostgreSQL, of_checkout
from .postgresql import programs
from .work import make_file_with_blobs

Figures = dict[str, float]
LARGE = 2000                    # MB: above that, only one backup and one restore are measured
SAMPLE = 0.02                   # seconds between two readings of the memory


def peak_memory(pid: int) -> float:
    """Wait until a child exits, and return its peak in MB.  `ru_maxrss` would never be less than
    the memory of this process, from which the child inherits it."""
    peak, exited = 0, os.pidfd_open(pid)
    try:
        while not select.select([exited], [], [], SAMPLE)[0]:
            if found := re.search(r'VmHWM:\s*(\d+)', Path('/proc/%d/status' % pid).read_text()):
                peak = int(found[1])
    finally:
        os.close(exited)
    return peak / 1000


def run(*command: Any) -> tuple[float, float]:
    """Return `(seconds, peak memory in MB)`."""
    os.sync()
    began = time.perf_counter()
    with tempfile.TemporaryFile('w+') as said:
        process = launch.popen(list(map(str, command)), stdout=said, stderr=said)
        memory = peak_memory(process.pid)
        if process.wait():
            said.seek(0)
            raise BenchError('%s failed:\n%s' % (command[:2], said.read()[-2000:]))
    os.sync()
    return time.perf_counter() - began, memory


def restores(kind: type[NEO], neobackup: list[Any], is_large: bool) -> Figures:
    def into(peer: NEO) -> list[str]:
        return list(map(str, [*neobackup, '--restore', '-m', peer.address, '-c', 'bench']))

    found = {}
    with kind() as empty:
        found['restore (s)'], found['restore (MB of memory)'] = run(*into(empty))
    if is_large:
        return found
    with type('NEO', (kind,), {'storages': 2})() as empty:
        found['restore into two storages (s)'], _ = run(*into(empty))
    with kind() as empty:
        with suppress(subprocess.TimeoutExpired):
            launch.run(into(empty), capture_output=True, timeout=.75 * found['restore (s)'])
        found['resuming after a kill at 75 % (s)'], _ = run(*into(empty))
    with tempfile.TemporaryDirectory(prefix='bench-') as folder:
        found['restore into a FileStorage (s)'], _ = run(
            *neobackup, '--restore', '--to-filestorage', folder + '/Data.fs',
            '-b', folder + '/blobs')
    return found


def of_neo(kind: type[NEO], path: str, blobs: str, is_large: bool) -> Figures:
    found = {}
    with kind() as peer:
        cluster = ['-m', peer.address, '-c', 'bench']
        neobackup = [sys.executable, kind.root / 'neobackup', os.path.join(peer.dir, 'backup')]
        run(sys.executable, kind.root / 'neomigrate', '--no-check', '-s', path, '-b', blobs,
            '-d', peer.address, '-c', 'bench')
        found['backup (s)'], found['backup (MB of memory)'] = run(*neobackup, *cluster)
        peer.ask('commits', 4, 1)       # ten with those that prepare them
        found['ten more transactions (s)'], _ = run(*neobackup, *cluster)
        found.update(restores(kind, neobackup, is_large))
    return found


def of_repozo(path: str, blobs: str) -> Figures:
    """Measure repozo.  It ignores blobs, so their directory is copied."""
    repozo = [sys.executable, '-m', 'ZODB.scripts.repozo']
    with tempfile.TemporaryDirectory(prefix='bench-') as folder:
        saved, restored = folder + '/blobs', folder + '/restored'
        return {
            'backup (s)': run(*repozo, '-B', '-r', folder, '-f', path)[0]
            + run('cp', '-a', blobs, saved)[0],
            'restore (s)': run(*repozo, '-R', '-r', folder, '-o', restored + '.fs')[0]
            + run('cp', '-a', saved, restored)[0]}


def of_postgresql(path: str, blobs: str) -> Figures:
    with RelStoragePostgreSQL() as peer:
        peer.ask('copy_blobs', path, blobs)
        server, dump = ['-h', peer.address, '-U', 'bench'], os.path.join(peer.dir, 'dump')
        run(programs() / 'createdb', *server, 'restored')
        return {'backup (s)': run(programs() / 'pg_dump', *server, '-Fc', '-f', dump, 'bench')[0],
                'restore (s)': run(programs() / 'pg_restore', *server, '-d', 'restored', dump)[0]}


def backups(options: Any) -> None:
    with tempfile.TemporaryDirectory(prefix='bench-') as folder:
        source = folder + '/Data.fs', folder + '/blobs'
        make_file_with_blobs(*source, options.backup)
        is_large = options.backup > LARGE
        found = {'neobackup': of_neo(NEO, *source, is_large)}
        if options.against:
            found['neobackup of ' + options.against.name] = of_neo(
                of_checkout(options.against, NEO), *source, is_large)
        if 'zeo' in options.peers:
            found['repozo and cp'] = of_repozo(*source)
        if 'relstorage-postgresql' in options.peers:
            found['pg_dump and pg_restore'] = of_postgresql(*source)
    if options.json:
        print(json.dumps(found, indent=2))
        return
    for name, figures in found.items():
        print('%s, %d MB:' % (name, options.backup))
        for title, value in figures.items():
            ratio = '' if name == 'neobackup' else '  x %.2f' % (value / found['neobackup'][title])
            print('    %-40s %.1f%s' % (title, value, ratio))
