"""Real processes of NEO 2.0 and 2.1 are refused with advice, and keep `deploy` from upgrading."""
from pathlib import Path

import pytest

from ...client.exception import ClusterRefused
from ...configuration.conf_syntax import UsageError
from ...local.process import Process
from ...protocol.types import NodeKind
from ...protocol.versions import NEO_2_2
from ...setup.install.upgrade_and_downgrade import check_upgrade
from ..daemons import Cluster, wait_for
from ..former import NEO_2_0, NEO_2_1, Releases
from .copies import wait_complete

WAY = ('NEO 2.%d cannot work with NEO 3.0: upgrade through NEO 2.2, or stop the cluster and its'
       ' applications and upgrade them all at once')
both_releases = pytest.mark.parametrize('version, way', [(NEO_2_0, WAY % 0), (NEO_2_1, WAY % 1)],
                                        ids=['2.0', '2.1'])
APPLICATION = '''
import logging, signal, sys
from neo.client.Storage import Storage

def main():
    logging.basicConfig()
    storage = Storage(*sys.argv[1:])
    print('opened', flush=True)
    signal.pause()
'''


def application(cluster: Cluster) -> Process:
    Path(cluster.directory, 'application.py').write_text(APPLICATION)
    process: Process = cluster.process('application', 'application', cluster.masters, cluster.name)
    return process


@both_releases
def test_old_peers_connect(version: int, way: str) -> None:
    releases = Releases(version)
    releases.upgraded.update(['master', 'storage1', 'admin'])
    with Cluster(admin=True, spawn=releases) as cluster:
        cluster.wait_running()
        storage = cluster.daemon('neostorage', 'old', '--bind', '127.0.0.1', '--database',
                                 cluster.database(2))
        cluster.others.append(storage.start())
        for process in storage, application(cluster):
            cluster.wait_log(process, way)
        said, status = cluster.ctl('print', 'cluster')
        assert status and way in said
        for daemon in cluster.master, cluster.admin:
            cluster.wait_log(daemon, way)
            assert daemon.runs and daemon.log().count(way) == 1, daemon.log()


@both_releases
def test_one_machine_skips_a_release(version: int, way: str) -> None:
    """No daemon of either release exits, and the old ones keep serving."""
    releases = Releases(version)
    with Cluster(
            masters=3, admin=True, start=False, spawn=releases) as cluster:
        cluster.start()
        cluster.wait_state('RUNNING')
        master = cluster.master_daemons[2]
        assert master.stop() == 0
        new = [cluster.daemon('neoadmin', 'new-admin', '--bind', '127.0.0.1:0'),
               cluster.daemon('neostorage', 'new-storage', '--bind', '127.0.0.1', '--database',
                              cluster.database(2)), master]
        cluster.others += new
        for daemon in new:
            releases.upgraded.add(daemon.name)
            daemon.start()
        for daemon in *new, cluster.master:
            cluster.wait_log(daemon, way)
        with pytest.raises(ClusterRefused, match=way):
            cluster.client(master_nodes=str(cluster.port))
        releases.upgraded.add('neoctl')
        ctl = cluster.process('neoctl', 'neo.scripts.neoctl', '-a', cluster.admin_port,
                              'print', 'cluster')
        assert ctl.wait() and way in ctl.log()
        cluster.wait_state('RUNNING')
        assert all(daemon.runs for daemon in cluster.daemons + new)


@pytest.mark.parametrize('masters, version', [(1, NEO_2_1), (3, NEO_2_1), (1, NEO_2_0)])
def test_deploy_names_an_old_application(masters: int, version: int) -> None:
    releases = Releases(NEO_2_2)
    with Cluster(
            masters=masters, admin=True, placement='modulo', spawn=releases) as cluster:
        def clients() -> list[str]:
            return [node.id for node in cluster.describe().nodes if node.kind == NodeKind.CLIENT]

        wait_complete(cluster)
        cluster.drop_policies()
        admins = [(cluster.admin_port.host, cluster.admin_port.number)]
        releases.versions['application'] = version
        old = application(cluster)
        cluster.wait_log(old, 'opened')
        id, = wait_for(clients, 'the application is listed')
        cluster.client()
        with pytest.raises(UsageError, match=r'still used by [^,]*\b%s\)?, which' % id):
            check_upgrade(admins, None)
        old.kill()
        wait_for(lambda: id not in clients(), 'the application has left')
        check_upgrade(admins, None)
        assert not cluster.describe().table.listed
        cluster.kill()
        check_upgrade(admins, None)


@pytest.mark.parametrize('name, id', [('master', 'M1'), ('storage1', 'S1')])
def test_deploy_names_an_old_node(name: str, id: str) -> None:
    releases = Releases(NEO_2_2)
    releases.versions[name] = NEO_2_1
    with Cluster(admin=True, spawn=releases) as cluster:
        wait_complete(cluster)
        with pytest.raises(UsageError, match=r'still used by %s \(%s\),' % (name, id)):
            check_upgrade([(cluster.admin_port.host, cluster.admin_port.number)], None)
