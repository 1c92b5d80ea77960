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
from random import Random

import pytest
import ZODB
from ZODB.scripts import fstest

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
    """{workload: {peer: {title: value}}}"""
    found = json.loads(bench('--json', *arguments))
    assert all(value > 0 for peers in found.values() for figures in peers.values()
               for value in figures.values())
    return {workload: set(peers) for workload, peers in found.items()}


def test_a_short_round():
    assert figures('--peers', 'zeo', '--', 'commit', 'import') == {
        'commit': {'NEO', 'ZEO'}, 'import': {'NEO', 'ZEO'}}


def test_with_tls():
    pytest.importorskip('cryptography')
    assert figures('--tls', '--', 'commit') == {'commit': {'NEO', 'NEO, TLS'}}


def test_against_another_checkout():
    """This one again, by another way."""
    name = BENCH.parents[1].name
    found = figures('--against', BENCH.parents[1], '--peers', '--', 'replicas')
    assert found == {'replicas': {
        'NEO', 'NEO, 2 copies', 'NEO of ' + name, 'NEO, 2 copies of ' + name}}


def test_the_aged_database_is_valid(modules, tmp_path):
    from benchmarks.aged import database
    path = tmp_path / 'Data.fs'
    contents = database.write(path, 10_000)
    fstest.check(str(path))
    with closing(ZODB.DB(str(path))) as db:
        sizes = [len(record.data) for found in db.storage.iterator() for record in found]
        assert sizes == [500] * contents.records
        assert len(db.storage) == contents.objects == 2500
        assert db.open().root()['links'][-1]['links'][0]['text']
        db.pack()
        assert len(db.storage) == contents.objects - contents.garbage == 2300


@only_in_test_long
def test_growth():
    steps = re.findall(r'^\| (\w+) \| Time \(s\) \| \d+ \| \d+ \| [\d.]+ × \|$',
                       bench('--growth', '2000', '4000'), re.M)
    assert steps == ['import', 'log', 'inspect', 'path', 'dangling', 'backup', 'rebuild', 'check',
                     'restore', 'pack']


@only_in_test_long
def test_growth_of_some_jobs_beside_peers():
    need_program('mariadbd')
    root = BENCH.parents[1]
    found = json.loads(bench('check', 'pack', '--growth', '2000', '--against', str(root),
                             '--peers', 'relstorage-mysql', '--json'))['2000']
    jobs = ['import', 'check', 'pack']
    assert list(found) == [*jobs, *['%s of %s' % (job, root.name) for job in jobs],
                           'import of RelStorage', 'pack of RelStorage', 'pack of FileStorage']
    assert found['pack of RelStorage']['mariadb1']['cpu'] > 0


@only_in_test_long
def test_restores():
    pytest.importorskip('psycopg2')
    found = json.loads(bench('day', 'full', 'erase', '--restores', '2', '--json'))['2']
    assert list(found['RelStorage, PostgreSQL']) == ['pg_restore']
    figures = found['NEO, server']
    assert len(figures) == 6 and min(figures.values()) > 0


@only_in_test_long
def test_costs():
    found = json.loads(bench('--costs', '--json'))['NEO']
    assert len(found) == 7 and min(found.values()) > 0


def test_the_scaling_table():
    """This test starts the tool as its users do."""
    has_links = shutil.which('cc') and can_link()
    row = 'link-counter' if has_links else 'commit'
    lines = subprocess.check_output([sys.executable, BENCH, '--quick', '--scaling', '--', row],
                                    text=True, timeout=TIMEOUT).splitlines()
    assert re.match(r'Python [\w.+]+ with(out)? PGO, ', lines[0])
    assert lines[3].startswith('| | Storages | NEO | ZEO |')
    assert re.fullmatch(r'\| [^|]+ \| 1 \| [\d.]+ \|( [\d.]+ \(× [\d.]+\) \|)+', lines[5])
    if has_links:
        assert float(re.search(r'links: ([\d.]+) ms', lines[0])[1]) >= 0.25


def scaling(*rows):
    """{(title, storages): {peer: [value]}}"""
    found = json.loads(bench('--scaling', '--json', *rows))['rows']
    return {(row['title'], row['storages']): row['passes'] for row in found}


def test_bytes_written_for_blobs():
    found = scaling('blobs-1m')
    for storages in 1, 3:
        written = found['upload of 1 MiB: written per byte and copy', storages]
        assert written['ZEO'] == pytest.approx([1], abs=.01) and 1 <= written['NEO'][0] < 2.5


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
        assert set(scaling('plone')['Plone, cold page', 3]) >= {'NEO', 'ZEO', 'FileStorage'}

    def test_plone_editors():
        found = json.loads(bench('--editors', '--json', '--peers'))
        assert found['NEO']['edits: editors']['successes/s'] > 0
        assert found['NEO']['visitors: pages']['failed'] == 0
        assert found['NEO, 3 masters']['comparison']['differences'] == 0


def test_lost_doubled_and_stale_content_is_noticed(modules):
    from benchmarks.editors.content import differences, item
    old = item('Title', 'private', b'old')
    new = item('Title', 'private', b'new')
    found = differences({'kept': new, 'lost': new, 'stale': new},
                        {'kept': new, 'kept-1': new, 'stale': old})
    assert [line.partition(':')[0] for line in found] == ['kept-1', 'lost', 'stale']


def test_the_interval_covers_differences_between_clusters(modules):
    from benchmarks.rounds import Medians, comparison
    ours = Medians([[speed] for speed in (94, 100, 106) for _ in range(10)], 3)
    assert comparison('MB/s', 0, ours, Medians([[100]] * 30, 3)) == 'x 1.00 (0.86 to 1.16)'


def test_a_check():
    """It ends; whether NEO is slower is not for a machine that runs tests."""
    status, output, errors = run_bench('--check', '--quick', '--rounds', '3', '--', 'commit10',
                                       'commit100')
    assert status in (0, 1), errors
    assert re.search(r'^\d+ of \d+ ratios compared, \d+ worse$', output, re.M)


def test_a_slowdown_among_noise(modules):
    """Others disturb most of the parts of each turn, and all of some turns."""
    from benchmarks import check
    random = Random(1)

    def turns(seconds):
        """Of NEO; ZEO takes 2 ms."""
        return [check.Turn({kind: [
            part * random.uniform(1, 1.05) * (random.choice([1, 1, 3, 10]) if number else 4)
            for _ in range(100)] for kind, part in ((check.NEO, seconds), (check.ZEO, 0.002))},
            {check.NEO: seconds, check.ZEO: 0.002}, quiet=False) for number in range(check.TURNS)]
    kept = {'commit: time': 2, 'commit: use of the processors': 2}
    usual = check.ratios('commit', turns(0.001))
    assert check.slower(usual, kept) == {} and check.unsure(usual) == []
    assert check.unsure({'commit: time': [1.5, 2, 3]}) == ['commit: time']
    assert set(check.slower(check.ratios('commit', turns(0.00125)), kept)) == set(kept)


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
