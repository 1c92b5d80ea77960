"""Compares a backup in a bucket with one in a directory: `tools/bench --backup-bucket`.

The two take turns, and each ratio is the median of those of the pairs.  The S3 server shares the
processors and the disk, so its own CPU time is shown too: no client can save that.  A first
pair is not counted, since it fills the caches of the cluster and of the server.
"""
import json
import os
import resource
import sys
import tempfile
from contextlib import closing
from pathlib import Path
from random import Random
from statistics import median
from typing import Any

import ZODB
from persistent.list import PersistentList
from ZODB.blob import Blob

from .backup import Figures, run
from .peers import NEO, ROOT, BenchError

from neo.client.Storage import Storage
from neo.tests.servers.minio import MinIO
from neo.tests.servers.s3_server import S3Server
from neo.tests.servers.seaweedfs import SeaweedFS, isolate_aws

SERVERS: dict[str, type[S3Server]] = {'seaweedfs': SeaweedFS, 'minio': MinIO}
VIDEO = 20_000_000              # bytes
# For each kind of site: one page in so many has files, and the limits of their sizes.
SITES = {'pictures with thumbnails': (1, (10_000, 40_000, 170_000)),
         'documents': (10, (2_200_000,)),
         'no blobs': (1, ())}


def fill(peer: NEO, megabytes: int, every: int, limits: tuple[int, ...]) -> None:
    """Add pages of 250 KB on average: 60 records of text, files, and for one in 250 a video.
    Without files, a page has 250 records."""
    rnd, records = Random(0), range(60 if limits else 250)
    words = [rnd.randbytes(4).hex() for _ in range(2000)]
    with closing(ZODB.DB(Storage(peer.address, 'bench'), cache_size=100)) as db:
        for number in range(1, 4 * megabytes + 1):
            sizes = [rnd.randrange(most) for most in limits if not number % every]
            if limits and not number % 250:
                sizes.append(VIDEO)
            texts = [PersistentList([' '.join(rnd.choices(words, k=100))]) for _ in records]
            with db.transaction() as connection:
                connection.add(PersistentList(texts + [Blob(os.urandom(size)) for size in sizes]))


def cpu_of(server: S3Server) -> float:
    assert server.process
    fields = Path('/proc/%d/stat' % server.process.pid).read_text().rpartition(')')[2].split()
    return (int(fields[11]) + int(fields[12])) / os.sysconf('SC_CLK_TCK')


def measure(server: S3Server, job: str, peer: NEO, *arguments: str) -> Figures:
    def used() -> float:
        return sum(resource.getrusage(resource.RUSAGE_CHILDREN)[:2])
    own, of_server = used(), cpu_of(server)
    seconds, memory = run(sys.executable, ROOT / 'neobackup', *arguments, '-m', peer.address,
                          '-c', 'bench')
    return {job + ' (s)': seconds, job + ' (s of CPU)': used() - own,
            job + ' (s of CPU in the store)': cpu_of(server) - of_server,
            job + ' (MB of memory)': memory}


def there_and_back(server: S3Server, peer: NEO, *place: str) -> Figures:
    found = measure(server, 'backup', peer, *place)
    with NEO() as empty:
        return found | measure(server, 'restore', empty, *place, '--restore')


def compare(options: Any, server: S3Server, site: str) -> dict[str, Figures]:
    local, remote = [], []
    with NEO() as peer:
        fill(peer, options.backup_bucket, *SITES[site])
        uncounted, counted = (0, 1) if options.quick else (1, options.rounds or 3)
        for _ in range(uncounted + counted):
            with tempfile.TemporaryDirectory(prefix='bench-') as folder:
                local.append(there_and_back(server, peer, folder))
            remote.append(there_and_back(server, peer, 's3://neo/' + os.urandom(8).hex(),
                                         '--endpoint', server.endpoint))
    del local[:uncounted], remote[:uncounted]
    found = {name: {title: median(figures[title] for figures in rounds) for title in rounds[0]}
             for name, rounds in (('directory', local), ('bucket', remote))}
    found['bucket / directory'] = {
        job: median(far[job + ' (s)'] / near[job + ' (s)'] for near, far in zip(local, remote))
        for job in ('backup', 'restore')}
    return found


def backup_bucket(options: Any) -> None:
    kind = SERVERS[options.s3_server]
    if kind.program() is None:
        raise BenchError('--backup-bucket needs %s: run tools/install-s3-servers' % kind.__name__)
    isolate_aws(os.environ)
    sites = list(SITES)[:1] if options.quick else SITES
    with kind() as server:
        found = {'%s, %s' % (site, name): figures for site in sites
                 for name, figures in compare(options, server, site).items()}
    if options.json:
        print(json.dumps(found, indent=2))
        return
    for name, figures in found.items():
        print('%s, %d MB:' % (name, options.backup_bucket))
        for title, value in figures.items():
            print('    %-40s %.2f' % (title, value))
