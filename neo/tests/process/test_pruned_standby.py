"""Failback with real daemons, after the other site has deleted many objects without a trace."""
import time
from pathlib import Path
from typing import Any

import pytest
from ZODB.utils import u64

from neo.cluster.ids import tid_at
from neo.simulation.two_sites import START, STOP
from neo.standby.gaps import DELETED_AT_ONCE

from ..backup.sites import Site, succeeds
from ..daemons import Cluster, wait_for


def objects(cluster: Cluster) -> list[tuple[int, int, bytes]]:
    return list(cluster.client(cache_size=0)._history.objects(0))


def put(storage: Any, tid: int, records: dict[int, bytes | None]) -> None:
    revisions = [(oid, data, None) for oid, data in records.items()]
    list(storage.import_transactions([[(tid, ' ', b'', b'', b'', revisions, {})]]))


def catch_up(standby: Cluster, last: int) -> None:
    standby.ask(START, 30)
    wait_for(lambda: standby.describe().last_tid == last, 'the standby has everything')


@pytest.mark.release
def test_failback_with_consecutive_tids(tmp_path: Path) -> None:
    with Cluster(name='paris', admin=True, start=False) as paris, Cluster(
            name='lyon', storages=2, replicas=1, admin=True, start=False) as lyon:
        for here, there in (paris, lyon), (lyon, paris):
            here.admin = here.daemon(
                'neoadmin', 'admin', '--bind', here.admin_port, '--upstream-cluster', there.name,
                '--upstream-masters', there.masters, '--rescue-dir', tmp_path)
            here.start()
            here.wait_running()
        tid, many = tid_at(time.time() - 60), range(3, 3 + 2 * DELETED_AT_ONCE + 100)
        put(paris.client(), tid, dict.fromkeys([0, 1, *many], b'old'))
        site = Site(paris, tmp_path)
        site.back_up()
        catch_up(lyon, tid)
        lyon.ask(STOP, 30)

        # Only two tids become free, and not the first one.
        storage = lyon.client()
        changes: list[dict[int, bytes | None]] = [
            {2: b'kept'}, dict.fromkeys(many), {0: b'replaced'}, {0: b'new'}]
        for step, records in enumerate(changes, 1):
            put(storage, tid + step, records)
        storage.pack(time.time(), None, gc=False)
        assert [u64(it.tid) - tid for it in storage.iterator()] == [0, 1, 4]
        catch_up(paris, tid + 4)
        paris.wait_log(paris.admin, '%d objects were deleted or replaced' % (len(many) + 1))
        assert objects(paris) == objects(lyon) and len(objects(paris)) == 3

        # The standby's own backup learns that transactions are absent.
        site.back_up()
        assert site.restored() == site.contents()
        assert 'does not have the state' in site.refused('--at', hex(tid + 1))
        assert 'nothing is damaged' in succeeds('--check', site.folder)
