"""Storages on two machines keep their copies on one database server."""
import pytest

from neo.cluster.monitoring.summary import may_lose

from ..daemons import Cluster, wait_for
from .test_masters import primary


@pytest.mark.release
@pytest.mark.parametrize('mysql, machines', [((1, 2), 0), ((1,), 1)])
def test_a_shared_server_is_no_redundancy(mysql: tuple[int, ...], machines: int) -> None:
    cluster = Cluster(masters=3, storages=2, replicas=1, admin=True, mysql=mysql, start=False)
    for daemon in *cluster.master_daemons, *cluster.storages:
        daemon.arguments += ['--topology', daemon.name]

    def check() -> None:
        wait_for(lambda: may_lose(cluster.describe()) == {'storages': 1, 'machines': machines},
                 'the reserve')
        said = cluster.ctl('print', 'summary')[0]
        assert ('S1, S2 depend on the database server' in said) == (not machines)

    with cluster:
        cluster.start()
        cluster.wait_running()
        check()
        cluster.kill(primary(cluster))
        cluster.start()
        check()
