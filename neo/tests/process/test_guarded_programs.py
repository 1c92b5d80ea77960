"""The guard in `neoctl pack`, neobackup and neostorage."""
import json
import os
import re
import signal
import time
from functools import partial
from pathlib import Path
from tempfile import mkdtemp

import pytest

from neo.client.exception import RequestRefused
from neo.cluster.ids import moment, tid_at
from neo.local.process import Process
from neo.protocol.packets import SetPolicy
from neo.storage import engine

from ..backup.sites import Site, address
from ..daemons import Cluster, wait_for
from ..forkserver import Fork
from ..life.clocks import Clock

DAY = 86400
COUNTING = 'Continuing in'


@pytest.fixture
def start(tmp_path):
    started = []

    def start(program, *arguments, days_ahead=0, **variables):
        clock = Clock()
        clock.offset = days_ahead * DAY
        spawn = partial(clock.spawn, environment=os.environ | variables) if days_ahead else Fork
        process = Process(program, 'neo.scripts.' + program, arguments, Path(mkdtemp(dir=tmp_path)),
                          spawn)
        started.append(process)
        process.start()
        return process
    yield start
    for process in started:
        process.kill()


def cancelled(process):
    wait_for(lambda: COUNTING in process.log(), 'the countdown')
    process.signal(signal.SIGINT)
    assert process.wait() != 0
    return process.log()


def at_once(process, status=0):
    assert process.wait() == status, process.log()
    assert COUNTING not in process.log()
    return process.log()


def commit_at(storage, days):
    tid = tid_at(time.time() + days * DAY)
    list(storage.import_transactions([[(tid, ' ', b'', b'', b'', [(0, b'root', None)])]]))
    return tid


def test_a_pack_of_history_that_is_to_be_kept(start):
    with Cluster(admin=True) as cluster:
        storage = cluster.wait_running().client()
        commit_at(storage, -1.07)
        last = commit_at(storage, -.5)
        cluster.ask(SetPolicy('keep-history', 26 * 3600))
        pack = 'neoctl', '-a', cluster.admin_port, 'pack', '--no-gc'
        said = at_once(start(*pack, '-n', '--json'))
        plan = json.loads(said[said.index('{'):])
        assert plan['undo_after'] == moment(last) != plan['undo_before']
        assert '--days 1.0834' in plan['warning']
        for ahead in 0, 3:
            said = cancelled(start(*pack, '--days', 1 + ahead / 2, days_ahead=ahead))
            offer = re.search(r'Cluster test: .* is 26 hours.* use (--days) (\S+)', said)
            assert 'packed' in at_once(start(*pack, *offer.groups(), days_ahead=ahead))
        at_once(start(*pack, '--days', 1.08))       # no transaction is that old
        storage.pack(time.time() - 1.0834 * DAY, None, gc=False)
        assert len(storage.undoLog(0, 9)) == 2
        assert 'days=' not in at_once(start(*pack, '--days', 1, '-y'))
        with pytest.raises(RequestRefused, match='ack with days=1.0834'):
            storage.pack(time.time(), None, gc=False)
        assert storage.undoLog(0, 9)


@pytest.mark.release
def test_a_pack_of_history_that_a_backup_lacks(start, tmp_path):
    with Cluster(admin=True) as cluster:
        site = Site(cluster, tmp_path)
        pack = 'neoctl', '-a', cluster.admin_port, 'pack', '--no-gc'
        site.commit({0: b'first'})
        at_once(start(*pack))
        site.back_up()
        site.commit({0: b'second'})
        at_once(start('neobackup', tmp_path / 'later', *address(cluster)))
        at_once(start(*pack, '--days', 1))
        assert 'back up first' in at_once(start(*pack, '-n'))
        assert site.folder.name + ' ends at' in cancelled(start(*pack))
        assert site.storage.undoLog(0, 9)
        site.back_up()
        at_once(start(*pack))
        assert not site.storage.undoLog(0, 9)


@pytest.mark.release
def test_neobackup_counts_down_only_before_a_loss(start, tmp_path):
    with Cluster() as cluster:
        site = Site(cluster, tmp_path)
        first = site.commit({0: b'first'}, {1: b'blob'})
        site.back_up()
        site.back_up('--full')
        site.commit({0: b'second 1'}, {1: b'new'})
        site.pack()
        backup = 'neobackup', site.folder, *address(cluster)
        at_once(start(*backup, '--keep', '9d'))
        said = cancelled(start(*backup, '--restore', '--object', '0x1', '--at', hex(first)))
        assert 'Cluster test: object 0x1 would be overwritten' in said
        assert re.search('Hosts: 127.0.0.1; size: about .*; last commit: .* s ago', said)
        assert site.contents()[1][2] == b'new'
        commit_at(site.storage, 30)
        keep = *backup, '--keep', '9d'
        assert 'nothing expires until' in at_once(start(*keep, days_ahead=30))
        files = site.files()
        for job in (), ('--expire',):
            said = cancelled(start(*keep, *job, '--trust-clock', days_ahead=30))
            assert 'Cluster test: keeping 9 days removes full backup 1, the points before' in said
            assert site.files() == files
        nightly = start(*keep, '--trust-clock', days_ahead=30, SUPERVISOR_PROCESS_NAME='neobackup')
        assert 'have expired' in at_once(nightly)
        at_once(start(*keep, days_ahead=30))


def test_a_reset_counts_down_only_if_there_is_a_database(start, tmp_path):
    path = tmp_path / 'x.sqlite'
    storage = 'neostorage', '-c', 'test', '-n', 'one', '-d', path
    at_once(start(*storage, '--reset'))
    assert 'an option of --reset' in at_once(start(*storage, '--dry-run'), status=2)
    engine.open_engine(None, str(path)).close()
    loss = 'Cluster test: the database at %s would be deleted' % path
    assert loss in at_once(start(*storage, '--reset', '--dry-run'))
    assert loss in cancelled(start(*storage, '--reset'))
    assert path.exists()
    at_once(start(*storage, '--reset', '-y'))
    assert not path.exists()
