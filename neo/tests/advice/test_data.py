"""What neoctl, neosimple and clients advise about the data of a cluster."""
import re
import sqlite3
import subprocess
from contextlib import closing
from itertools import takewhile

import pytest

from neo.scripts.neoctl import main

from ..backup.sites import Site, address, run
from ..backup.test_losses import lose
from ..daemons import Cluster, wait_for
from ..process import test_neosimple
from ..process.copies import wait_complete
from ..simulation.test_collect_every import Scene
from . import advised
from .following import Simulated


def test_a_collection_needs_a_limited_history():
    scene = Scene()
    with closing(scene.sim):
        neoctl = Simulated(scene.sim)
        neoctl('set', 'keep-history', 'all')
        said = neoctl('set', 'collect-every', '1h')
        assert 'no object is removed' in scene.status().text
        neoctl(*advised(said, 'such as with `neoctl set keep-history 30d`', 'table/collecting.py'))
        neoctl.wait(60)
        assert 'no object is removed' not in scene.status().text
        assert scene.left() == len(scene.oids)          # they are within the 30 days


def test_a_truncation_before_the_first_transaction(tmp_path):
    with Cluster(admin=True) as cluster:
        cluster.wait_running()
        first = Site(cluster, tmp_path).commit({0: b'root'})
        said, status = cluster.ctl('truncate', '-n', hex(first - 1))
        assert status and cluster.describe().last_tid == first
        empty = advised(said, 'To do that, run `neoctl truncate 0x0`', 'commands/truncate.py')
        assert cluster.ctl(*empty)[1] == 0
        cluster.wait_running()
        assert not list(cluster.client().iterator())


@pytest.mark.long
def test_each_copy_has_lost_the_metadata_of_another_transaction(tmp_path):
    with Cluster(storages=3, replicas=2, partitions=1, admin=True, mysql=()) as cluster:
        cluster.wait_running()
        assert cluster.ctl('set', 'check-every', 'never')[1] == 0
        site = Site(cluster, tmp_path)
        tids = [site.commit({oid: b'data'}) for oid in range(4)]
        lose(site, *['tid = %d' % tid for tid in tids[:3]], by='DELETE FROM trans')
        wait_complete(cluster)
        assert cluster.ctl('check')[1] == 0
        cluster.wait_log(cluster.master, 'first let a pass of check-every repair')
        assert cluster.ctl('set', 'check-every', '2s')[1] == 0
        cluster.wait_log(cluster.master, 'on S1, S2, S3 were repaired')
        site.back_up()
        assert site.restored() == site.contents()


@pytest.mark.long
def test_lost_metadata_is_repaired_from_the_other_copies(tmp_path):
    with Cluster(storages=3, replicas=2, partitions=1, admin=True, mysql=()) as cluster:
        cluster.wait_running()
        assert cluster.ctl('set', 'check-every', 'never')[1] == 0
        site = Site(cluster, tmp_path)
        tids = [site.commit({oid: b'data'}) for oid in range(3)]
        lose(site, 'tid = %d' % tids[1], by='DELETE FROM trans')
        attempts = (run(tmp_path / str(number), *address(cluster)) for number in range(100))
        said = next(said for status, said in attempts if status)        # each reads any one copy
        check = advised(said, 'is missing %s: run `neoctl check`', 'all_copies.py')
        assert cluster.ctl(*check)[1] == 0
        cluster.wait_log(cluster.master, 'the check of 1 partition has finished')
        wait_for(lambda: not cluster.ctl('print', 'summary', '--check')[1], 'the copy is repaired')
        site.back_up()
        assert site.restored() == site.contents()
        cluster.stop()
        with closing(sqlite3.connect(cluster.database(1))) as database:
            assert database.execute('SELECT count(*) FROM trans').fetchone() == (len(tids),)


@pytest.mark.release
def test_neosimple_has_more_storages_than_before(tmp_path, capsys):
    def neoctl(*words):
        assert main(['-a', admin, *words]) == 0
        return capsys.readouterr().out

    assert not test_neosimple.run('--dir', tmp_path, '--storages', 1, '--self-test', '--',
                                  'true').returncode
    command = test_neosimple.command('neosimple', '--dir', tmp_path, '--storages', 2)
    with subprocess.Popen(command, stdout=subprocess.PIPE, text=True,
                          env=test_neosimple.environment()) as simple:
        try:
            assert simple.stdout
            said = ''.join(takewhile(lambda line: 'Ctrl-C' not in line, simple.stdout))
            admin, = re.findall(r'neoctl -a (\S+)', said)
            neoctl(*advised(said, 'not added (neoctl add all', 'neosimple.py'))
            neoctl(*advised(said, 'not added (neoctl add all, then neoctl tweak', 'neosimple.py'))
            wait_for(lambda: re.search(r'S2 .*U', neoctl('print', 'pt')), 'S2 has partitions')
        finally:
            simple.terminate()
