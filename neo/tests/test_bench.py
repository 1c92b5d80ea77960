"""tools/bench works: one short round.  The release check runs its other benchmarks in full."""
import json
import os
import re
import shutil
import subprocess
import sys
import tempfile
from contextlib import closing
from functools import partial
from itertools import pairwise
from pathlib import Path

import pytest
import ZODB
from ZODB.FileStorage import FileStorage
from ZODB.scripts import fstest
from ZODB.utils import p64

from ..local.process import Process
from .bench import BENCH
from .forkserver import Fork
from .needs import ALL_CASES, need_program

pytest.importorskip('ZEO')
TIMEOUT = 600       # seconds; a round may start dozens of programs, beside three other rounds
pytestmark = [pytest.mark.release, pytest.mark.timeout(TIMEOUT + 60)]


@pytest.fixture
def modules(monkeypatch):
    """Those of tools/bench can be imported."""
    monkeypatch.syspath_prepend(str(BENCH.parent))


def only_in_test_long(test):
    """For the benchmark of one job.  The job itself has its own tests."""
    test.__test__ = ALL_CASES
    return test


def can_link():
    if not os.access('/dev/net/tun', os.W_OK) or not all(map(shutil.which, ['ip', 'unshare'])):
        return False
    return not subprocess.run(['unshare', '--net', 'true'], capture_output=True).returncode


def run_bench(*arguments):
    """Return the exit status, the output and the errors of tools/bench."""
    with tempfile.TemporaryDirectory(prefix='neo-bench-') as folder:
        errors = Path(folder, 'errors')
        spawn = partial(Fork, errors=str(errors), environment=dict(os.environ))
        process = Process('bench', 'neo.tests.bench', arguments, folder, spawn).start()
        try:
            status = process.wait(TIMEOUT)
        finally:
            process.kill()
        return status, process.log(), errors.read_text()


def bench(*arguments):
    """What it prints, at the end of one short round."""
    status, output, errors = run_bench('--quick', *arguments)
    assert status == 0, output + errors
    return output


def figures(*arguments):
    """{workload: {system: {title: value}}}"""
    found = json.loads(bench('--json', *arguments))
    return {workload: {system: turn for system, (turn,) in systems.items()}
            for workload, systems in found.items()}


def test_a_short_round():
    found = figures('commit', 'blobs', '--systems', 'server', 'zeo')
    assert all(turn['median, ms'] > 0 for turn in found['commit'].values())
    assert list(found['commit']) == ['server', 'zeo']
    assert 1 <= found['blobs']['server']['written per byte'] < 3.5      # with its backup


@pytest.mark.parametrize('system', ['server', 'zeo', 'postgresql'])
def test_the_systems_are_encrypted(modules, system):
    if system == 'postgresql':
        pytest.importorskip('psycopg2')
    from benchmarks.systems import SYSTEMS
    from benchmarks.work import open_storage
    with SYSTEMS[system]() as peer, closing(open_storage(peer.name, peer.contact)) as storage:
        if system == 'server':
            assert peer.printed('summary')['security'].startswith('TLS')
        elif system == 'zeo':
            assert storage.sync == storage.ping
            transport = storage._server.client.protocol.sm_protocol.transport
            assert transport.get_extra_info('cipher')
            assert type(storage._server.loop).__module__ == 'uvloop'
        else:
            connection, _ = storage._adapter.connmanager.open()
            with closing(connection):
                assert connection.info.ssl_in_use


def test_against_another_checkout():
    """This one again, by another way."""
    root = BENCH.parents[1]
    found = figures('commit', '--systems', 'daemons-plain', '--against', root)
    assert list(found['commit']) == ['daemons-plain', 'daemons-plain of ' + root.name]


def test_a_release_run():
    pytest.importorskip('psycopg2')
    status, output, errors = run_bench('--release', '--quick', '--minutes', '0', 'random',
                                       '--against', BENCH.parents[1])
    assert status in (0, 1), errors         # one pair may leave a figure undecided
    title = re.escape('| Reads in random order, objects/s |')
    assert re.search('^%s( [\\d,]+ \\|){4}$' % title, output, re.M)
    assert re.search('^%s server: [\\d,]+ . postgresql: ' % title, output, re.M)


@pytest.mark.parametrize('is_mixed', [False, True])
def test_the_aged_database_is_valid(modules, tmp_path, is_mixed):
    from benchmarks.aged import database
    path = str(tmp_path / 'Data.fs')
    contents = database.write(tmp_path, 5, is_mixed)
    fstest.check(path)
    with closing(ZODB.DB(FileStorage(path, blob_dir=str(tmp_path / 'blobs')))) as db:
        sizes = [len(record.data) for found in db.storage.iterator() for record in found]
        assert len(sizes) == contents.records
        if is_mixed:
            assert min(sizes) < 100 and max(sizes) > 10_000
            with db.open().get(p64(1)).open() as blob:
                assert blob.read()
        else:
            assert set(sizes) == {500}
        assert len(db.storage) == contents.objects
        assert db.open().root()['links'][-1]['links'][0]['links']
        db.pack()
        assert len(db.storage) == contents.objects - contents.garbage


@only_in_test_long
def test_growth():
    steps = re.findall(r'^\| (\w+) \| Time \(s\) \| [\d.]+ \| [\d.]+ \| [\d.]+ × \|$',
                       bench('--growth', '0.002', '0.004'), re.M)
    assert steps == ['import', 'log', 'top', 'inspect', 'path', 'dangling', 'backup', 'restore',
                     'rebuild', 'check', 'pack', 'shrink', 'truncate', 'drain']


@only_in_test_long
def test_maintenance_on_mariadb():
    need_program('mariadbd')
    assert figures('maintenance-mariadb')['maintenance-mariadb']['mariadb']['pack: CPU'] > 0


@only_in_test_long
def test_restores():
    pytest.importorskip('psycopg2')
    found = figures('restores')['restores']
    assert list(found) == ['server', 'postgresql', 'repozo']
    assert len(found['server']) == 6 and min(found['server'].values()) > 0


@only_in_test_long
def test_failover():
    assert min(figures('failover')['failover']['servers'].values()) > 0


@only_in_test_long
def test_costs():
    found = json.loads(bench('--costs', '--json'))['NEO']
    assert len(found) == 8 and min(found.values()) > 0


def test_the_ratios():
    """This test starts the tool as its users do."""
    name = 'link-counter' if shutil.which('cc') and can_link() else 'counter'
    lines = subprocess.check_output([sys.executable, BENCH, '--quick', name], text=True,
                                    timeout=TIMEOUT).splitlines()
    assert lines[0] == name + ': commits/s'
    assert re.fullmatch(r' +zeo +[\d.]+ +server / this: [\d.]+', lines[2])


def test_a_changed_blob_is_noticed(modules):
    from benchmarks.peers import ZEO, BenchError
    with ZEO() as peer:
        peer.ask('write_blobs', 1000, 1)
        digest = peer.ask('digest_with_blobs')
        path, = Path(peer.dir, 'blobs').rglob('*.blob')
        path.unlink()
        path.write_bytes(bytes(1000))
        assert peer.ask('digest_with_blobs') != digest
        with pytest.raises(BenchError, match='a blob has changed'):
            peer.ask('read_blobs', 1000, 1)


if 'NEO_PLONE_VENV' in os.environ:  # the installation takes minutes
    def test_real_plone():
        found = figures('plone-pages', 'plone-edits', 'plone-files')
        assert found['plone-pages']['server']['cold, ms'] > 0

    def test_plone_editors():
        found = figures('editors', 'editors-failover', '--systems', 'servers')
        assert found['editors']['servers']['editors: successes/s'] > 0


def test_lost_doubled_and_stale_content_is_noticed(modules):
    from benchmarks.editors.content import differences, item
    old = item('Title', 'private', b'old')
    new = item('Title', 'private', b'new')
    found = differences({'kept': new, 'lost': new, 'stale': new},
                        {'kept': new, 'kept-1': new, 'stale': old})
    assert [line.partition(':')[0] for line in found] == ['kept-1', 'lost', 'stale']


def test_a_made_up_site(modules):
    """It has the shape that its docstring says."""
    from benchmarks.site import Site
    site = Site()
    assert [len(page) for page in site.pages[:3]] == [326, 326, 2073]
    assert len({made.oid for made in site.objects}) == len(site.objects)
    follows = [any(number in site.objects[other].references for other in page[max(0, i - 50):i])
               for page in site.pages[:6] for i, number in enumerate(page)]
    assert 0.82 < sum(follows) / len(follows) < 0.88
    assert len(set(site.pages[1]).difference(site.pages[0], *site.pages[2:])) == 20
    assert Site().pages == site.pages

    def oids():
        return [site.objects[number].oid for number in site.pages[0]]
    steps = [b - a for a, b in pairwise(oids())]
    assert 0.17 < steps.count(1) / len(steps) < 0.26
    assert 0.44 < sum(abs(step) <= 16 for step in steps) / len(steps) < 0.56
    assert 70 <= len({oid // 16 for oid in oids()}) <= 110
    assert 30 <= len({oid // 64 for oid in oids()}) <= 60


def test_no_checkout(tmp_path):
    status, _, errors = run_bench('--against', tmp_path)
    assert status == 2 and 'there is no NEO in' in errors


def test_unknown_workload():
    status, _, errors = run_bench('nothing')
    assert status == 2 and 'unknown workload' in errors
