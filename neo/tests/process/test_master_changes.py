"""All masters of a real cluster are replaced while it is in use."""
import json
from contextlib import ExitStack, closing
from pathlib import Path
from threading import Event, Thread
from typing import Any

import pytest
import ZODB
from ZODB.utils import u64

from neo.protocol.types import NodeKind, NodeState
from neo.scripts import neobackup

from ..daemons import Cluster, wait_for


class Load(Thread):
    """An application that keeps committing, and retries nothing."""

    def __init__(self, cluster: Cluster) -> None:
        super().__init__(daemon=True)
        self.db = ZODB.DB(cluster.client())
        self.count, self.stopping = 0, Event()
        self.errors: list[Exception] = []

    def run(self) -> None:
        while not self.stopping.wait(.03):
            try:
                with self.db.transaction() as connection:
                    connection.root.count = self.count + 1
                self.count += 1
            except Exception as error:
                self.errors.append(error)

    def goes_on(self) -> None:
        before = self.count
        wait_for(lambda: self.count > before + 2 or self.errors, 'the application commits')

    def close(self) -> None:
        self.stopping.set()
        self.join(60)


def running_masters(cluster: Cluster) -> list[str]:
    return sorted(it.id for it in cluster.describe().nodes
                  if it.kind == NodeKind.MASTER and it.state == NodeState.RUNNING)


@pytest.mark.release
def test_all_masters_are_replaced_under_load(tmp_path: Path) -> None:
    with ExitStack() as stack:
        cluster = stack.enter_context(Cluster(storages=2, replicas=1, masters=3, admin=True))
        standby = stack.enter_context(Cluster(name='standby', admin=True))
        cluster.wait_running()
        wait_for(lambda: len(running_masters(cluster)) == 3, 'all masters have joined')
        load = stack.enter_context(closing(Load(cluster)))
        load.start()
        backup = cluster.process('backup', 'neo.scripts.neobackup', '-m', cluster.masters, '-c',
                                 cluster.name, '--follow', tmp_path / 'backup')
        standby.others.append(standby.daemon(
            'neoadmin', 'copier', '--bind', '127.0.0.1:0', '--upstream-cluster', cluster.name,
            '--upstream-masters', cluster.masters, '--rescue-dir', tmp_path).start())
        wait_for(lambda: not standby.ctl('set', 'cluster', 'STARTING_BACKUP')[1], 'it follows',
                 interval=.1)
        wait_for(lambda: getattr(cluster.describe().backup, 'last', None), 'the first backup',
                 interval=.1)
        command = neobackup.Command(neobackup.parse(
            [str(tmp_path), '-m', cluster.masters, '-c', cluster.name])[1])
        first_client = stack.enter_context(closing(command.connect().storage))
        assert len(first_client)

        # The new masters have the old list, and autostart.
        old, ports = cluster.master_daemons, [cluster.here.port() for _ in range(3)]
        cluster.ports += ports
        new: list[Any] = [
            cluster.daemon('neomaster', 'new%d' % number, '--bind', port, '--autostart', 1,
                           '--state', cluster.directory / ('new%d.state' % number))
            for number, port in enumerate(ports, 1)]
        cluster.others += new
        said, status = cluster.ctl('-t', '2', 'add', 'master', ports[0])
        assert status == 1 and said.endswith('start it. Nothing was changed'), said
        for daemon in new:
            daemon.start()
        for line, text in [('drop M9', 'there is no master M9'), ('drop --now M1', 'storages'),
                            ('add master', 'give the address'),
                            ('add all --replace M1', 'are for `add master`')]:
            said, status = cluster.ctl(*line.split())
            assert status and text in said, said
        said, status = cluster.ctl('--json', 'add', 'master', ports[0], '--replace', 'M1', '-n')
        assert json.loads(said)['message'].startswith('the masters would be M2 (')
        assert running_masters(cluster) == ['M1', 'M2', 'M3']

        for words in [('add', 'master', ports[0], '--replace', 'M1'), ('add', 'master', ports[1]),
                      ('drop', 'master2'), ('add', 'master', ports[2], '--replace', 'M3')]:
            said, status = cluster.ctl(*words)
            assert not status and ('no configured master of' in said) == ('M3' in words), said
            load.goes_on()
        for daemon in old:
            assert daemon.wait() == 0 and 'was dropped from the cluster' in daemon.log()
        assert running_masters(cluster) == ['M4', 'M5', 'M6']
        assert cluster.ctl('print', 'summary', '--check')[1] == 0
        load.close()
        assert not load.errors
        last = u64(load.db.lastTransaction())
        wait_for(lambda: standby.describe().last_tid == last, 'the standby has everything',
                 interval=.1)
        wait_for(lambda: cluster.describe().backup.last.tid == last, 'the backup has everything',
                 interval=.1)
        assert backup.runs
        first_client.close()            # as after a long outage; no configured master is left
        with closing(command.connect().storage) as storage:
            assert len(storage)

        # Nothing is reconfigured, and the dropped masters come back too.
        cluster.kill(*cluster.daemons, *new)
        cluster.start([*new, *cluster.daemons])
        cluster.wait_running()
        wait_for(lambda: running_masters(cluster) == ['M4', 'M5', 'M6'], 'the new masters serve',
                 interval=.1)
        for daemon in old:
            cluster.wait_log(daemon, 'waits for `neoctl add master')
        with load.db.transaction() as connection:
            connection.root.count += 1
        with ZODB.DB(cluster.client()).transaction() as connection:
            assert connection.root.count == load.count + 1
