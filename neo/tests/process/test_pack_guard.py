"""When `neoctl pack` counts down.  It runs in this process, so that tools/mutate can change it."""
import io
from collections.abc import Iterator
from contextlib import redirect_stderr
from pathlib import Path

import pytest

from neo.commands.base.admins import Admins
from neo.protocol.packets import SetPolicy
from neo.scripts.neoctl import execute

from ..advice.test_unasked import Log, no_wait  # noqa: F401
from ..backup.sites import Site
from ..daemons import Cluster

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
