"""What a restore in place must not keep of the cluster's data."""
import io
from contextlib import closing

import pytest

from ...backup.source.source import BackupClient
from ...cli.progress import Progress
from ...client.tool_storages import WorkerStorage
from ...history.facts import ClusterFacts
from ...protocol.types import BackupPoint, RestorePlan
from ...restoring.in_place.cluster import ReplacedCluster
from ...restoring.in_place.common_history import CommonHistory
from .sites import Site

pytestmark = pytest.mark.essential

PLAN = RestorePlan(BackupPoint('/backup', 1, 5), None, 5, 0)


def last_kept(site: Site, point: int) -> int:
    cluster = ReplacedCluster(BackupClient('test', site.storage), lambda error: None)
    common = CommonHistory(cluster, Progress(io.StringIO()), site.said.append)
    with site.open().reading() as folder:
        return common.last_kept(folder, folder.branches[0], point)


def test_nothing_is_kept_below_a_pack(single: Site) -> None:
    """The pack has removed nothing of the first state, so no comparison would object.  But a
    cluster cannot be truncated below its last pack."""
    first = single.commit({0: b'root 1 2', 1: b'live'})
    single.commit({2: b'old'})
    last = single.commit({2: b'new'})
    single.back_up()
    assert last_kept(single, first) == first
    single.pack()
    assert last_kept(single, first) == 0
    assert last_kept(single, last) == last


def test_only_an_unfinished_restore_of_the_same_point_is_resumed(single: Site) -> None:
    single.commit({0: b'root'})
    single.storage.close()
    with closing(WorkerStorage(single.cluster.masters, 'test', **single.cluster.options)) as worker:
        def reopened() -> ReplacedCluster:
            return ReplacedCluster(BackupClient('test', worker), lambda error: None)

        assert not reopened().is_restoring(PLAN.point)
        reopened().remember(PLAN)
        assert not reopened().is_restoring(PLAN.point)      # it still has the earlier data
        reopened().truncate(PLAN, 0)
        assert reopened().is_restoring(PLAN.point)
        assert not reopened().is_restoring(PLAN.point._replace(tid=6))
        ClusterFacts(worker).mark_restore(False)
        assert not reopened().is_restoring(PLAN.point)
