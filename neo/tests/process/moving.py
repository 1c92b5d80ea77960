"""A bank on three hosts whose addresses change under it, as those of pods do.

    python -m neo.tests.process.moving

All nodes listen on 0.0.0.0 and advertise names, and the first host is behind NAT.  This is a
process of its own, because it takes on the hosts file of its network.  It needs root.
"""
import signal
import time
from contextlib import closing
from typing import Any

from ...protocol.types import NodeKind
from ..daemons import Cluster, wait_for
from ..network import Network
from .clients import Bank
from .copies import check_copies, stop, wait_complete

PORTS = {'neomaster': 10000, 'neostorage': 10010}
SHIFT = 1000                    # of the ports that are bound behind NAT


class NamedPort(str):

    def close(self) -> None:
        """Do nothing: no other process wants a port in this network."""


class NamedHost:

    def __init__(self, host: Any) -> None:
        self.host, self.spawn, self.shift = host.name, host.spawn, SHIFT * bool(host.ports)

    def port(self) -> NamedPort:
        return NamedPort('%s:%d' % (self.host, PORTS['neomaster']))


class NamedCluster(Cluster):

    @staticmethod
    def _where(network: Any, spawn: Any) -> dict[str, Any]:
        return Cluster._where(network, spawn) | {'machines': list(map(NamedHost, network.hosts))}

    def daemon(self, command: str, name: str, *options: Any, machine: Any = None) -> Any:
        if machine is not None:
            port = PORTS[command]
            options += ('--bind', '0.0.0.0:%d' % (port + machine.shift), '--advertise',
                        '%s:%d' % (machine.host, port) if machine.shift else machine.host)
        if machine is not None and machine.shift and command == 'neostorage':
            # Without a hairpin, it needs another way to the master of its own host.
            options += '--masters', self.masters.replace(
                machine.port(), '127.0.0.1:%d' % (PORTS['neomaster'] + SHIFT))
        return super().daemon(command, name, *options, machine=machine)


class Scenario:

    def __init__(self, network: Any, cluster: Any) -> None:
        self.network, self.cluster = network, cluster
        self.first, self.second, self.third, self.foreign = network.hosts

    def update_names(self) -> None:
        self.network.name({host.name: host for host in self.network.hosts})

    def logged(self, text: str, *processes: Any) -> None:
        wait_for(lambda: any(text in process.log() for process in processes), repr(text))

    def places(self) -> dict[str, tuple[Any, str]]:
        return {info.name: (tuple(info.address), info.topology)
                for info in self.cluster.describe().nodes if info.kind == NodeKind.STORAGE}

    def recovers(self, what: str) -> None:
        began = time.monotonic()
        self.update_names()
        self.bank.wait_everybody()
        commits = time.monotonic() - began
        wait_complete(self.cluster)
        self.cluster.check()
        print('%s: once the names are right, all clients commit after %.1f s, and all copies are up'
              ' to date after %.1f s' % (what, commits, time.monotonic() - began), flush=True)

    def start_before_the_names_exist(self) -> None:
        cluster = self.cluster
        self.logged('no connection to the master at host2:10000', cluster.master)
        self.update_names()
        wait_complete(cluster)
        assert self.places() == {'storage%d' % n: (('host%d' % n, 10010), 'host%d' % n)
                                 for n in (1, 2, 3)}
        cluster.machines = [cluster.here]       # for the clients
        self.bank = Bank(cluster, 1)
        self.backup = cluster.process('backup', 'neo.scripts.neobackup', '-c', cluster.name, '-m',
                                      cluster.masters, '--follow', cluster.directory / 'backup')
        self.bank.wait_everybody()
        self.logged('following cluster', self.backup)

    def swap_two_hosts(self) -> None:
        """Swap the addresses of hosts whose nodes keep running."""
        self.network.move({self.first: self.second.number, self.second: self.first.number})
        for daemon in self.cluster.master_daemons[2], self.cluster.storages[2]:
            self.logged('that address leads to the master at', daemon)
        self.recovers('two hosts swap their addresses')

    def replace_a_pod(self) -> None:
        """Restart a host's nodes at a new address, and give the old one to another cluster."""
        cluster, old = self.cluster, self.third.number
        master, storage = cluster.master_daemons[2], cluster.storages[2]
        cluster.process('foreign', 'neo.scripts.neomaster', '-c', 'other', '-b', '0.0.0.0',
                        '--insecure', machine=self.foreign).wait_up()
        self.network.cut([(self.third, other) for other in self.network.others(self.third)])
        cluster.kill(master, storage)
        self.network.move({self.third: 30, self.foreign: old})
        self.network.cut([])
        self.network.name({'renamed': [self.foreign, '10.83.0.99', self.third]})
        master.start()
        storage.start('--advertise', 'renamed')
        for daemon in cluster.master, storage:
            self.logged('this is the master of cluster other', daemon)
        self.recovers('a host restarts, and another cluster gets its address')
        assert self.places()['storage3'] == (('renamed', 10010), 'renamed')

    def finish(self) -> None:
        self.bank.finish()
        assert self.backup.runs, self.backup.log()
        self.backup.signal(signal.SIGTERM)
        assert self.backup.wait() == 0, self.backup.log()
        assert 'is complete up to' in self.backup.log()
        wait_complete(self.cluster)
        stop(self.cluster)
        check_copies(self.cluster)
        print('%d transfers, nothing lost, all copies equal' % sum(self.bank.counts()))


def main() -> None:
    with closing(Network(4, names=True)) as network:
        network.operator.adopt()
        network.translate(network.hosts[0], 21, {port: port + SHIFT for port in PORTS.values()})
        with NamedCluster(3, 1, masters=3, admin=True, network=network) as cluster:
            scenario = Scenario(network, cluster)
            try:
                scenario.start_before_the_names_exist()
                scenario.swap_two_hosts()
                scenario.replace_a_pod()
                scenario.finish()
            except BaseException:
                print(cluster.last_words())
                raise


if __name__ == '__main__':
    main()
