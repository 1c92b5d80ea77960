"""The health check as the image runs it: every few seconds, so it has to be cheap."""
import subprocess
import sys

import pytest

from ..daemons import wait_for

CHECK = 'import sys; from neo.scripts.start import neoserver; sys.exit(neoserver())'


def check(server):
    """Its stderr lists the imports.  Without `site`, all of them are its own."""
    return subprocess.run([sys.executable, '-S', '-X', 'importtime', '-c', CHECK, '--health'],
                          env=server.environment, capture_output=True, text=True)


@pytest.mark.release
def test_only_a_problem_needs_the_full_check(new_server):
    server = new_server('volume', CONTAINER=None, CLUSTER='main').start()

    def is_plainly_healthy():
        done = check(server)
        imported = {line.rpartition('|')[2].strip() for line in done.stderr.splitlines()}
        return (done.returncode, done.stdout) == (0, 'healthy\n') and imported.isdisjoint(
            ['json', 'logging', 'socket', 'typing'])
    wait_for(is_plainly_healthy, 'health')

    server.stop()
    done = check(server)
    assert done.returncode == 1
    assert 'no neoserver is running' in done.stdout
