"""gevent and eventlet, with everything patched."""
import subprocess
import sys

import pytest

from ..buckets import use_bucket
from ..daemons import Cluster
from ..forkserver import ROOT
from ..needs import need_package
from ..zodb.reading import reader_of


@pytest.mark.release
@pytest.mark.parametrize('order', ['first', 'after'])
@pytest.mark.parametrize('library', ['gevent', 'eventlet'])
def test_greenlets(library: str, order: str) -> None:
    need_package(library)
    with Cluster() as cluster:
        if order == 'first':
            use_bucket(cluster)
        done = subprocess.run(
            [sys.executable, '-m', 'neo.tests.applications.greenlets', cluster.masters,
             cluster.name, library, order, str(reader_of(cluster.storages[0]))],
            cwd=ROOT, capture_output=True, text=True, timeout=120)
        assert done.returncode == 0 and 'Traceback' not in done.stderr, done.stderr
