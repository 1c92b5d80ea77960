"""The memory of a neoserver's container while it restores a lost volume from a bucket."""
import os
import subprocess
import sys
import time
from pathlib import Path

from ..content.backups import run
from ..peers import BenchError, end_with_parent, family
from ..restores.site import MB, Source
from ..restores.sites import check_state
from .idle import Figures, anonymous
from .servers import BucketServer

SAMPLE = .05                # seconds between two looks at the memory


def lose_volume(server: BucketServer, source: Source) -> None:
    run(sys.executable, server.root / 'neomigrate', '--no-check', '-s', source.path,
        '-b', source.blobs, '-d', server.address, *server.access)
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
            peak = max(peak, sum(map(anonymous, pids)))
            time.sleep(SAMPLE)
    cpu += server.worked()
    if restore.returncode:
        raise BenchError('the restore has failed:\n' + log.read_text()[-2000:])
    check_state(server, source.state)
    return {'Restore from a bucket: memory, MB': peak / MB,
            'Restore from a bucket: CPU, s': cpu}
