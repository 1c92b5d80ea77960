"""The memory of a neoserver's container while it restores a lost volume from a bucket."""
import os
import re
import subprocess
import sys
import time
from contextlib import suppress
from pathlib import Path

from ..content.backups import run
from ..peers import BenchError, end_with_parent, family
from ..restores.site import MB, Source
from ..restores.sites import check_state
from .idle import Figures
from .servers import BucketServer

SAMPLE = .05                # seconds between two looks at the memory
# The kernel can drop the pages of files.  At a container's limit, these cause a kill.
ANONYMOUS = re.compile(r'Pss_(?:Anon|Shmem): +(\d+) kB')


def lose_volume(server: BucketServer, source: Source) -> None:
    run(sys.executable, server.root / 'neomigrate', '--no-check', '-s', source.path,
        '-b', source.blobs, '-d', server.address, '-c', 'bench')
    server.wait_for_backup()
    server.replace_volume()


def measure(server: BucketServer, source: Source) -> Figures:
    log = Path(server.dir, 'restore.log')
    peak = 0
    cpu = -server.worked()
    with open(log, 'wb') as output, subprocess.Popen(
            [*server.neoctl, 'restore', '--in-place', '-y'], env=os.environ | server.environment,
            cwd=server.dir, stdin=subprocess.DEVNULL, stdout=output, stderr=output,
            preexec_fn=end_with_parent) as restore:
        while restore.poll() is None:
            pids = *family(server.servers[0].pid), *family(restore.pid)
            peak = max(peak, sum(map(_anonymous, pids)))
            time.sleep(SAMPLE)
    cpu += server.worked()
    if restore.returncode:
        raise BenchError('the restore has failed:\n' + log.read_text()[-2000:])
    check_state(server, source.state)
    return {'Restore from a bucket: memory, MB': peak / MB,
            'Restore from a bucket: CPU, s': cpu}


def _anonymous(pid: int) -> int:
    """Return a process's share of the anonymous memory, in bytes."""
    with suppress(OSError):
        sizes = Path('/proc/%d/smaps_rollup' % pid).read_text()
        return 1024 * sum(map(int, ANONYMOUS.findall(sizes)))
    return 0
