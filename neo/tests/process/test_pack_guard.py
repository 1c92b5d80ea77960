"""When `neoctl pack` counts down.  It runs in this process, so that tools/mutate can change it."""
import io
from collections.abc import Iterator
from contextlib import redirect_stderr
from pathlib import Path
from typing import Any

import pytest

from neo.cluster.table.partition_table import PartitionTable
from neo.commands.base.admins import Admins
from neo.protocol.packets import DescribeCluster, SetPolicy
from neo.scripts.neoctl import execute

from ..advice.test_unasked import Log, no_wait  # noqa: F401
from ..backup.sites import Site
from ..daemons import Cluster, wait_for

DAY = 86400


@pytest.fixture
def site(tmp_path: Path) -> Iterator[Site]:
    with Cluster(storages=2, replicas=1, admin=True) as cluster:
        site = Site(cluster.wait_running(), tmp_path)
        site.commit({0: b'first'})
        yield site


def pack(site: Site, errors: io.StringIO, *options: str, admins: type = Admins) -> int:
    with redirect_stderr(errors):
        return execute(['-a', str(site.cluster.admin_port), 'pack', '--no-gc', *options], admins)


def test_commits_during_the_countdown_keep_their_history(site: Site) -> None:
    site.cluster.ask(SetPolicy('keep-history', DAY))
    errors = Log('Continuing', lambda: site.commit({0: b'second'}))
    assert pack(site, errors) == 0
    assert len(site.storage.undoLog(0, 9)) == 1


def test_only_a_loss_counts_down(site: Site) -> None:
    errors = io.StringIO()
    assert pack(site, errors) == 0
    assert 'Cluster test' not in errors.getvalue()


class Bypassing(Admins):
    """Describes an outdated storage as bypassed, without the wait for it to count as slow."""

    def __call__(self, request: Any) -> Any:
        answer = super().__call__(request)
        if type(request) is DescribeCluster:
            answer.set_aside = ('S1', 'S2')
        return answer


def test_a_bypassed_copy_is_named_with_and_without_consent(site: Site) -> None:
    cluster = site.cluster
    cluster.kill(cluster.storages[1])
    wait_for(lambda: PartitionTable.unpack(cluster.describe().table).out_of_date, 'a copy is old')
    for options in (), ('-y',):
        errors = io.StringIO()
        assert pack(site, errors, *options, admins=Bypassing) == 0
        assert errors.getvalue().count('before the bypassed storage') == 1
        assert ('Continuing now' in errors.getvalue()) == (not options)
