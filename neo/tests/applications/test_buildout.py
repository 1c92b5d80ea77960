"""Zope as docs/applications.md and deploy/plone have it configured and built."""
import subprocess
import sys
from collections.abc import Iterator
from pathlib import Path
from urllib.request import urlopen

import pytest

from ...local.ports import Port
from ...local.process import Process
from ..daemons import Cluster
from ..forkserver import Fork
from ..pages import DOCS, files
from .zope import TIMEOUT, Zope

FILES = files('applications.md')
METRICS = files('monitoring.md')['[instance] of buildout.cfg']
BUILDOUT = DOCS.parent / 'deploy/plone/buildout.cfg'


@pytest.fixture(scope='module')
def cluster() -> Iterator[Cluster]:
    with Cluster() as cluster:
        yield cluster


class Built(Zope):
    """The instance of the buildout.cfg, without Plone, which would take long."""

    def __init__(self, cluster: Cluster, name: str) -> None:
        self.folder = cluster.directory / name
        self.folder.mkdir()
        (self.folder / 'zope.cfg').write_text(
            '[buildout]\nextends = %s\ndirectory = %s\n'
            '[instance]\nhttp-address = 127.0.0.1:0\neggs = neo-zodb\n%s'
            % (BUILDOUT, self.folder, METRICS))
        done = subprocess.run(
            [Path(sys.prefix, 'bin', 'buildout'), '-U', '-o', '-c', 'zope.cfg'],
            cwd=self.folder, text=True, stdout=subprocess.PIPE, stderr=subprocess.STDOUT)
        assert done.returncode == 0, done.stdout
        self.metrics = Port()
        self.process = self.run(cluster, name, 'NEO_MASTERS=' + cluster.masters,
                                'NEO_METRICS=%s' % self.metrics)

    def run(self, cluster: Cluster, name: str, *environment: str) -> Process:
        process = Process(name, 'neo.tests.applications.program', [
            *environment, self.folder / 'bin' / 'instance', 'console'], cluster.directory, Fork)
        cluster.others.append(process)
        return process


class ByHand(Zope):
    """Its zope.conf has the page's lines in place of its own database."""

    MASTERS = '10.0.0.1:10000 10.0.0.2:10000 10.0.0.3:10000'

    def __init__(self, cluster: Cluster, name: str) -> None:
        super().__init__(cluster, name)
        lines = FILES['zope.conf'].replace('/var/cache/zope', str(self.folder / 'var')).replace(
            self.MASTERS, cluster.masters)
        self._edit('zope.conf', r'%import neo.client\n<zodb_db main>.*?</zodb_db>\n', lines)
        self.process = Process(name, 'neo.tests.applications.program', [
            Path(sys.prefix, 'bin', 'runwsgi'), self.folder / 'etc' / 'zope.ini'],
            cluster.directory, Fork)
        cluster.others.append(self.process)


@pytest.mark.release
def test_both_serve_the_same(cluster: Cluster) -> None:
    built = Built(cluster, 'built').start().wait()
    built.post('manage_addProduct/OFSP/manage_addFolder', id='shared')
    by_hand = ByHand(cluster, 'by-hand').start().wait()
    assert 'shared' in by_hand.get('manage_main')
    assert not list(built.folder.glob('**/Data.fs*'))
    with urlopen('http://%s' % built.metrics, timeout=TIMEOUT) as answer:
        assert b'neo_client_connected{cluster="test",storage="1"} 1.0' in answer.read()
    built.metrics.close()

    # Without the variable it says which one is missing.
    without = built.run(cluster, 'without', '-u', 'NEO_MASTERS')
    assert without.start().wait(TIMEOUT) != 0
    assert 'NEO_MASTERS' in without.log()
