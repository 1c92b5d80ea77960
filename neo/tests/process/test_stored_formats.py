"""The databases, state files and backups that each release has written open in this one."""
import random
from pathlib import Path

import pytest

from ...protocol.limits import MiB
from ..backup.sites import BLOB, Site, address, succeeds
from ..daemons import Cluster
from ..former import COMMITS, NEO_2_0, Releases
from ..zodb import old_programs
from .copies import check_copies, stop, wait_complete

pytestmark = pytest.mark.formats

LARGE = random.Random(0).randbytes(2 * MiB)     # SQLite keeps it in a file since NEO 2.3


@pytest.mark.parametrize('version', COMMITS, ids=COMMITS.values())
def test_the_data_of_a_release_is_read_and_continued(tmp_path: Path, version: int) -> None:
    old = Releases(version)
    has_backups = version > NEO_2_0
    with Cluster(storages=2, replicas=1, masters=2, admin=True, mysql=[2], spawn=old) as cluster:
        first = old_programs.commit(old, cluster, {0: b'root 1'}, {1: LARGE})
        second = old_programs.commit(old, cluster, {0: b'root 1 2'}, {2: b'small'})
        if has_backups:
            status, said = old_programs.run(old, cluster, 'neo.scripts.neobackup',
                                            tmp_path / 'backup', *address(cluster))
            assert status == 0, said
        old_programs.upgrade(old, cluster)
        wait_complete(cluster)

        site = Site(cluster, tmp_path)
        expected = {0: (second, b'root 1 2', None), 1: (first, BLOB, LARGE),
                    2: (second, BLOB, b'small')}
        assert site.contents() == expected
        if has_backups:
            succeeds('--check', site.folder)
            assert site.restored() == expected

        third = site.commit({}, {2: b'changed'})
        site.back_up()
        assert site.restored() == {**expected, 2: (third, BLOB, b'changed')}
        assert site.restored('--at', hex(first))[0] == (first, b'root 1', None)
        cluster.close_clients()
        old.upgraded.add('ctl0')
        stop(cluster)
        check_copies(cluster)
