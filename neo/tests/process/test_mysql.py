"""Storages that keep their data in MariaDB, and what happens to its server (docs/install.md)."""
import os
import re
import signal
import subprocess
import sys
from pathlib import Path

import pytest
import transaction
import ZODB

from ...local.ports import Port
from ...local.process import ROOT
from ...storage.engine.sql.schema import TABLES
from ..daemons import Cluster, wait_for
from ..pages import text
from ..servers.mariadb import PLUGINS, MariaDB
from .copies import check_copies, stop, wait_complete
from .test_operations import commands

PAGE = text('install.md').split('\n## MySQL or MariaDB\n')[1]
COMMITS = 10


@pytest.fixture
def server():
    with MariaDB('--plugin-dir=%s' % PLUGINS) as server:
        yield server


def add(storage, count):
    """So many commits; how many there are by now."""
    db = ZODB.DB(storage)
    for _ in range(count):
        with db.transaction() as connection:
            root = connection.root()
            root['count'] = root.get('count', 0) + 1
    with db.transaction() as connection:
        return connection.root()['count']


@pytest.mark.parametrize('number, name', [(signal.SIGKILL, 'killed'), (signal.SIGSTOP, 'stopped')])
def test_a_server_is_lost(server, tmp_path, number, name):
    """The other copy serves; what was missed is copied when the storage comes back."""
    databases = [server.new_database() + '?timeout=5', str(tmp_path / 'other.sqlite')]
    with Cluster(2, 1, databases=databases, admin=True) as cluster:
        cluster.wait_running()
        lost = cluster.storages[0]
        assert add(cluster.client(), COMMITS) == COMMITS
        server.signal(number)
        assert add(cluster.client(), COMMITS) == 2 * COMMITS
        assert lost.wait(30) == 1 and 'root@neo1' in lost.log()
        if number == signal.SIGSTOP:
            server.signal(signal.SIGCONT)
        else:
            server.kill()
            server.start()
        lost.start()
        wait_complete(cluster)
        assert add(cluster.client(), 1) == 2 * COMMITS + 1
        stop(cluster)
        check_copies(cluster)


@pytest.mark.release
def test_a_server_that_went_back_in_time(server):
    """As after a failover to a replica that lags: only the operator may accept the loss."""
    with Cluster(1, databases=[server.new_database()], admin=True) as cluster:
        cluster.wait_running()
        storage = cluster.client()
        add(storage, 5)
        cluster.storages[0].kill()
        server.execute('CREATE DATABASE replica', *[
            'CREATE TABLE replica.%s AS SELECT * FROM neo1.%s' % (name, name) for name in TABLES])
        cluster.storages[0].start()
        assert add(storage, 5) == 10
        cluster.storages[0].kill()
        server.execute(*[statement % dict(name=name) for name in TABLES for statement in (
            'DELETE FROM neo1.%(name)s', 'INSERT INTO neo1.%(name)s SELECT * FROM replica.%(name)s'
        )], 'COMMIT')
        cluster.storages[0].start()
        wait_for(lambda: 'went back in time' in cluster.ctl('print', 'summary')[0], 'the reason',
                 interval=.1)
        assert cluster.ctl('start')[1] != 0
        assert cluster.ctl('start', '--force')[1] == 0
        # The last commit before the copy may have been in doubt there.
        wait_for(lambda: add(storage, 0) in (4, 5), 'the older state')


@pytest.mark.release
def test_only_a_server(server):
    """Clients wait for it, if there is no other copy."""
    with Cluster(1, databases=[server.new_database()], admin=True) as cluster:
        cluster.wait_running()
        storage = cluster.client()
        assert add(storage, COMMITS) == COMMITS
        server.kill()
        assert cluster.storages[0].wait(30) == 1
        cluster.storages[0].start('--wait', 60)
        server.start()
        assert add(storage, 1) == COMMITS + 1


@pytest.mark.release
def test_move_from_one_kind_to_another(server):
    """Without stopping anything."""
    with Cluster(1, admin=True) as cluster:
        cluster.wait_running()
        db = ZODB.DB(cluster.client())
        manager = transaction.TransactionManager()
        root = db.open(manager).root()
        for number in range(COMMITS):
            root[number] = bytes(10_000)
            manager.commit()
        new = cluster.daemon('neostorage', 'new', '--database', server.new_database())
        cluster.storages.append(new.start())
        wait_for(lambda: 'PENDING' in cluster.ctl('print', 'node')[0], 'the new one has joined')
        for order, _ in commands(PAGE):
            said, status = cluster.ctl(*order.removeprefix('neoctl ').split())
            assert status == 0, said
        said, _ = cluster.ctl('print', 'node', 'storage')
        assert said.count('\n') == 0 and 'InnoDB, M' in said
        root['last'] = 1
        manager.commit()
        assert len(ZODB.DB(cluster.client()).open().root()) == COMMITS + 1


def test_the_commands_of_the_manual(server, tmp_path):
    """A database is made, dumped, loaded again and made smaller."""
    (tmp_path / '.my.cnf').write_text('[client]\nuser=root\nsocket=%s\n' % server.socket)

    def shell(command, given=''):
        done = subprocess.run(
            ['sh', '-ec', command], cwd=tmp_path, input=given, text=True, capture_output=True,
            env={'HOME': str(tmp_path), 'PATH': '%s/bin:%s' % (sys.prefix, os.environ['PATH'])})
        assert done.returncode == 0, done.stderr
        return done.stdout
    (create, disks, probes), (dump, load) = [
        re.findall(r'^```%s\n(.*?)^```' % kind, PAGE, re.S | re.M) for kind in ('mysql', 'sh')]
    shell('mariadb', create)
    shell('mariadb', disks)
    shell('mariadb', re.sub('GRANT .* ON', 'GRANT %s ON' % probes.split(': ')[1].strip(), probes))
    named = re.search(r'--database=(\S+)`', PAGE)[1]
    with Cluster(1, databases=[named + str(server.socket)], admin=True) as cluster:
        cluster.wait_running()
        add(cluster.client(), 3)
        assert 'Dump completed' in shell(dump)
        add(cluster.client(), 2)
        cluster.close_clients()
        stop(cluster)
        shell(load)
        shell(load)
        for statement in re.findall('`(OPTIMIZE TABLE .*?)`', PAGE):
            shell('mariadb neo_storage1', statement)
        cluster.start()
        assert add(cluster.client(), 1) == 4


@pytest.mark.release
def test_nobody_sees_the_password(server, tmp_path):
    server.execute('CREATE DATABASE x', "CREATE USER 'neo'@'localhost' IDENTIFIED BY 'geheim'",
                   "GRANT ALL ON x.* TO 'neo'@'localhost'")
    log, master = tmp_path / 'log', Port()      # nobody listens there
    storage = subprocess.Popen(
        [ROOT / 'neostorage', '-c', 'test', '-m', str(master), '-l', log,
         '-d', 'neo:geheim@x%s' % server.socket], stderr=subprocess.PIPE)
    try:
        wait_for(lambda: log.exists() and 'storage' in log.read_text(), 'it has started')
        command = Path('/proc/%d/cmdline' % storage.pid).read_bytes()
        assert b'neo:xxxxxx@x' in command and 'geheim' not in log.read_text()
    finally:
        storage.terminate()
        _, said = storage.communicate()
    assert storage.returncode == 0 and b'geheim' not in said
