"""neoctl truncate, with real processes and ZODB."""
import json
import os
import subprocess
import sys
from contextlib import closing, suppress
from pathlib import Path
from shlex import join

import pytest
import transaction
import ZODB
from ZODB.blob import Blob
from ZODB.utils import u64

from neo.client.exception import TimelineChanged
from ...client.Storage import Storage
from neo.cluster.ids import moment, tid_text
from neo.local.cluster import LocalCluster
from neo.local.process import poll
from neo.scripts.neoctl import main
from ..commands import Command, run_command
from ..consenting import with_yes
from ..forkserver import Fork
from .terminal import on_a_terminal


@pytest.fixture
def cluster(tmp_path):
    with LocalCluster(tmp_path / 'cluster', storages=2, replicas=1, partitions=4,
                      spawn=Fork) as cluster:
        yield cluster


@pytest.fixture
def db(cluster):
    db = ZODB.DB(Storage(master_nodes=cluster.masters, name=cluster.name))
    yield db
    transaction.abort()
    db.close()


def neoctl(cluster, *arguments):
    """`(exit status, what it says)`"""
    done = run_command('neoctl', '-a', cluster.admin_port, *with_yes(*arguments))
    return done.returncode, done.stdout + done.stderr


def committed(db, root, **values):
    """The tid."""
    root.update(values)
    transaction.commit()
    return u64(db.storage.lastTransaction())


def secured(folder, kind):
    """The files for a cluster with TLS or a secret, and those of an operator, below a folder whose
    name a shell would take apart."""
    folder = folder / "Anna's files"
    folder.mkdir()
    if kind == 'secret':
        (folder / 'secret').write_text('known to all nodes and clients')
        return [{'secret_file': str(folder / 'secret')}] * 2
    for typed in 'init', 'node node', 'operator anna':
        assert main(['cert', *typed.split(), '--dir', str(folder)]) == 0
    return [{'ca': str(folder / 'ca.crt'), 'cert': str(folder / (name + '.crt')),
             'key': str(folder / (name + '.key'))} for name in ('node', 'anna')]


@pytest.mark.parametrize('kind', ['TLS', 'secret'])
def test_what_is_removed_can_be_restored(tmp_path, kind):
    """With the command that is shown, as it is."""
    node, ours = secured(tmp_path, kind)
    options = [part for name, file in ours.items()
               for part in ('--' + name.replace('_', '-'), file)]
    with LocalCluster(tmp_path / 'cluster', storages=1, tls=node, spawn=Fork) as cluster:
        def tids():
            with closing(Storage(cluster.masters, cluster.name, **ours)) as storage:
                return [u64(found.tid) for found in storage.iterator()]

        def shell(command):
            done = subprocess.run(command, shell=True, capture_output=True, text=True, timeout=60,
                                  cwd=tmp_path, env={**os.environ, 'PATH': '%s:%s' % (
                                      Path(sys.executable).parent, os.environ['PATH'])})
            assert done.returncode == 0, done.stderr

        db = ZODB.DB(Storage(cluster.masters, cluster.name, **ours))
        for number in range(5):
            with db.transaction() as connection:
                connection.root()[number] = Blob(b'%d' % number)
        db.close()
        before = tids()
        truncate = *options, 'truncate', hex(before[2])
        status, said = on_a_terminal(cluster, b'no\n', *truncate)
        copy, = [line for line in said.splitlines() if line.startswith('  neomigrate ')]
        shell(copy)
        status, said = on_a_terminal(cluster, b'yes\n', *truncate)
        assert status == 0 and 'were removed' in said
        assert tids() == before[:3]
        shell(join(['neomigrate', '-s', 'before-truncate.fs', '-b', 'before-truncate.blobs', '-d',
                    cluster.masters, '-c', cluster.name, *options]))
        assert tids() == before


def reads(db, **expected):
    """Does a new connection see that?"""
    # The client may learn of the truncation during this transaction.
    with suppress(TimelineChanged), db.transaction() as connection:
        root = connection.root()
        return {name: root.get(name) for name in expected} == expected


@pytest.mark.release
def test_a_cluster_is_brought_back(cluster, db):
    root = db.open().root()
    kept = committed(db, root, a=1)
    last = [committed(db, root, a=number, b=number) for number in range(2, 5)][-1]
    transaction.abort()
    for tid, reason in (last + 1, 'above the last'), (1 << 63, 'not a valid'), (-1, 'not a valid'):
        status, said = neoctl(cluster, 'truncate', 'tid:%d' % tid)
        assert status and reason in said and said.count('\n') == 1
    status, said = neoctl(cluster, 'truncate', 'tid:%#x' % kept)
    assert status == 0 and 'were removed' in said and '%#018x' % kept in said
    assert poll(lambda: reads(db, a=1, b=None), 30, .05)
    assert ' = %#018x' % kept in neoctl(cluster, 'print', 'ids')[1]
    transaction.begin()
    assert committed(db, root, b=5) > last      # tids are not given again
    cluster.restart()
    cluster.wait_running()
    assert poll(lambda: reads(db, a=1, b=5), 30, .05)


@pytest.mark.release
def test_what_would_go_is_shown_and_asked_for(cluster, db):
    root = db.open().root()
    kept = committed(db, root, a=1)
    removed = [committed(db, root, a=number) for number in (2, 3)]
    transaction.abort()
    when = moment(kept)
    status, said = neoctl(cluster, 'truncate', '-n', when)
    counted, warning = said.splitlines()
    assert status == 0 and counted == '2 transactions would be removed, from %s to %s' % tuple(
        map(tid_text, removed))
    assert warning.startswith('no backup')
    status, said = neoctl(cluster, '--json', 'truncate', '-n', *when.split())
    assert json.loads(said)['transactions'] == 2 and json.loads(said)['warning'] == warning
    assert json.loads(said)['last_time'] == moment(removed[1])
    status, said = neoctl(cluster, 'truncate', '-n', 'tid:5')
    assert status == 1 and 'neoctl truncate 0x0' in said
    for answer in b'no\n', b'\n', b'\4':
        status, said = on_a_terminal(cluster, answer, 'truncate', hex(kept))
        assert status == 1 and 'nothing was changed' in said
        assert tid_text(kept) in said and tid_text(removed[1]) in said and 'neomigrate -s' in said
    assert reads(db, a=3)
    status, said = on_a_terminal(cluster, b'yes\n', 'truncate', hex(removed[0]))
    assert status == 0 and 'were removed' in said
    status, said = on_a_terminal(cluster, b'', 'truncate', '--yes', hex(kept))
    assert status == 0 and '(yes/no)' not in said
    assert poll(lambda: reads(db, a=1), 30, .05)
    transaction.begin()
    last = committed(db, root, a=4)
    transaction.abort()
    assert neoctl(cluster, 'pack', '--no-gc')[0] == 0
    for option in '-n', '-y':           # nothing is promised that would be refused
        assert neoctl(cluster, 'truncate', option, hex(kept)) == (1, (
            'neoctl: the state at %s no longer exists: the history was packed up to %s\n' % (
                tid_text(kept), tid_text(last))))


def test_an_empty_cluster(cluster):
    assert neoctl(cluster, 'truncate', '-n', '0x0') == (
        0, 'nothing would be removed: there is no transaction\n')
    status, said = on_a_terminal(cluster, b'', 'truncate', '0x0')
    assert (status, said.strip()) == (
        0, 'there is nothing to remove: the cluster has no transactions')


def test_a_storage_that_was_away_removes_it_too(cluster, db):
    root = db.open().root()
    kept = committed(db, root, a=1)
    committed(db, root, a=2, b=2)
    first, second = cluster.storages
    cluster.kill(second)
    assert poll(lambda: 'DOWN' in neoctl(cluster, 'print', 'node')[1], 30, .05)
    status, said = neoctl(cluster, 'truncate', 'tid:%d' % kept)
    assert status == 0, said
    cluster.start([second])
    assert poll(lambda: 'O' not in ''.join(
        neoctl(cluster, 'print', 'pt')[1].splitlines()[1:]), 60, .1)
    cluster.kill(first)                         # only who was away can be read
    assert poll(lambda: reads(db, a=1, b=None), 60, .1)


@pytest.mark.release
def test_it_is_done_though_all_are_killed_meanwhile(cluster, db):
    root = db.open().root()
    kept = committed(db, root, a=1)
    committed(db, root, a=2, b=2)
    transaction.abort()
    process = Command('neoctl', '-a', cluster.admin_port, 'truncate', '-y', 'tid:%d' % kept)
    assert poll(lambda: not process.runs or 'RECOVERING' in (
        neoctl(cluster, 'print', 'cluster')[1]), 30, .01)
    cluster.kill()
    process.finish()
    cluster.start()
    cluster.wait_running()
    assert poll(lambda: reads(db, a=1, b=None), 60, .1)
