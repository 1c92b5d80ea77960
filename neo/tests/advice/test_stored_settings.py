"""A policy was written into neo.conf."""
import pytest

from neo.configuration.conf_syntax import UsageError, check_keys
from neo.configuration.options import KEYS

from ..daemons import Cluster
from . import advised
from .test_backups_and_migrations import ctl


def test_the_cluster_stores_it() -> None:
    with pytest.raises(UsageError) as error:
        check_keys('neo.conf', 'master', ['check-every'], KEYS)
    words = advised(str(error.value), 'and run `neoctl set %s VALUE`', VALUE='3d')
    with Cluster(admin=True) as cluster:
        cluster.client().close()        # waits until the cluster runs
        assert '3 d' in ctl(cluster, *words)
