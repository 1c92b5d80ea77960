"""The size of a backup directory over time, and what its files cost: `tools/bench --retention`.

Days pass by the tids: each one begins with a transaction that is imported a day after the last,
and neobackup takes its local time from the tids.
"""
import io
import json
import os
import resource
import sys
import tempfile
import time
from collections.abc import Iterator
from contextlib import closing
from pathlib import Path
from random import Random
from typing import Any

import ZODB
from persistent.list import PersistentList
from ZODB.blob import Blob

from neo.backup.backup import Backup
from neo.backup.source.source import Source, State
from neo.backup.store.directory import Directory
from neo.client.Storage import Storage
from neo.cluster.ids import tid_at, time_of
from neo.copying.progress import Progress

from .backup import Figures, run
from .peers import NEO, ROOT

DAY = 86400
KEEP, DAYS = 90, (180, 270)     # the size is reported after so many
CHANGED = .002                  # of the objects and blobs, each day
HISTORY = 7                     # days: the cluster is packed so often, and keeps so many
OBJECT, BLOB = 2_000, 100_000   # bytes, which cannot be compressed
FILES = 1_000, 50_000


class SourceWithoutClock(Source):

    def read_state(self) -> State:
        state = super().read_state()
        return state._replace(time=time_of(state.last))


def fill(item: Any, rnd: Random) -> Any:
    if isinstance(item, Blob):
        with item.open('w') as file:
            file.write(rnd.randbytes(BLOB))
    else:
        item[:] = [rnd.randbytes(OBJECT)]
    return item


def nights(peer: NEO, megabytes: int, blob_share: float) -> Iterator[int]:
    """Yield the size of the backup directory after each night."""
    rnd, path, began = Random(0), Path(peer.dir, 'backup'), time.time()
    counts = {PersistentList: int(megabytes * 1e6 * (1 - blob_share) / OBJECT),
              Blob: int(megabytes * 1e6 * blob_share / BLOB)}
    oids: dict[type, list[bytes]] = {kind: [] for kind in counts}
    with closing(ZODB.DB(Storage(peer.address, 'bench'), cache_size=100)) as db:
        for kind, count in counts.items():
            for start in range(0, count, 100):
                with db.transaction() as connection:
                    items = [fill(kind(), rnd) for _ in range(min(100, count - start))]
                    connection.root()[kind.__name__, start] = PersistentList(items)
                oids[kind] += [item._p_oid for item in items]
        for day in range(1, DAYS[-1] + 2):
            list(db.storage.import_transactions([[
                (tid_at(began + day * DAY), ' ', b'', b'', b'', [])]]))
            with db.transaction() as connection:
                for kind, count in counts.items():
                    changed = int(day * count * CHANGED) - int((day - 1) * count * CHANGED)
                    for oid in rnd.sample(oids[kind], changed):
                        fill(connection.get(oid), rnd)
            if not day % HISTORY:
                db.pack(began + (day - HISTORY) * DAY)
            back_up(peer, path)
            files = [entry for entry in path.rglob('*') if entry.is_file()]
            for file in path.iterdir():
                os.utime(file, (0, time.time() - DAY))
            yield sum(file.stat().st_size for file in files)


def back_up(peer: NEO, path: Path) -> None:
    def connect() -> Source:
        return SourceWithoutClock('bench', Storage(peer.address, 'bench', read_only=True,
                                                   cache_size=0))
    with Directory(str(path)).writing() as directory, closing(Backup(
            directory, connect, Progress(io.StringIO()), lambda _: None, lambda: False,
            KEEP * DAY)) as backup:
        backup.run()


def sizes(megabytes: int, blob_share: float) -> Figures:
    with NEO() as peer:
        ratios = [size / megabytes / 1e6 for size in nights(peer, megabytes, blob_share)]
    return {**{'after %d days' % day: ratios[day] for day in DAYS}, 'at most': max(ratios)}


def with_files(path: str, count: int) -> None:
    """Put empty files before the only one of a backup, as if `--follow` had written them."""
    with Directory(path).writing() as directory:
        real, = directory.intact.values()
        for after in range(count):
            with directory.new_file() as writer:
                summary = real._replace(name=real.name._replace(after=after))
                if after < count - 1:
                    summary = summary._replace(name=summary.name._replace(last=after + 1),
                                               transactions=0, complete=False)
                else:
                    for frame in directory.frames(real.name):
                        writer.add_frame(frame)
                writer.finish(summary)
        os.remove(os.path.join(path, str(real.name)))


def increments(count: int) -> Figures:
    """Return the CPU time of a backup of one transaction.  The first one merges the files; they
    are still there for the others."""
    def increment() -> float:
        with db.transaction() as connection:
            connection.root()['time'] = time.time()
        before = sum(resource.getrusage(resource.RUSAGE_CHILDREN)[:2])
        run(sys.executable, ROOT / 'neobackup', path, '-m', peer.address, '-c', 'bench',
            '--keep', '%dd' % KEEP, '-y')
        return sum(resource.getrusage(resource.RUSAGE_CHILDREN)[:2]) - before

    with NEO() as peer, closing(ZODB.DB(Storage(peer.address, 'bench'))) as db, (
            tempfile.TemporaryDirectory(prefix='bench-')) as path:
        increment()
        with_files(path, count)
        return {'the first, which merges them': increment(),
                'later ones': sorted(increment() for _ in range(5))[2]}


def figures(megabytes: int, is_quick: bool) -> Iterator[tuple[str, Figures]]:
    for count in FILES:
        count //= 100 if is_quick else 1
        yield 'increments at %d files (s of CPU)' % count, increments(count)
    for title, share in ('half blobs', .5), ('no blobs', 0):
        yield 'backup directory / live data of %d MB, %s' % (megabytes, title), sizes(megabytes,
                                                                                      share)


def retention(options: Any) -> None:
    found = figures(options.retention, options.quick)
    if options.json:
        print(json.dumps(dict(found), indent=2))
        return
    for name, values in found:
        print(name + ':')
        for title, value in values.items():
            print('    %-40s %.2f' % (title, value), flush=True)
