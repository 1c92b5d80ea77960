"""A restore in a cluster whose storage is started again each time that it exits."""
import os
import threading
from collections.abc import Iterator
from contextlib import ExitStack, contextmanager
from pathlib import Path

import pytest

from ..backup.installation import Installation
from ..daemons import Cluster
from ..server.pages import overwrite

RESTART = .5                    # seconds that a service manager lets pass
pytestmark = pytest.mark.release


@contextmanager
def supervised(cluster: Cluster) -> Iterator[None]:
    """Start the storage again as a service manager does."""
    def keep_running() -> None:
        while not done.wait(.05):
            if not cluster.storages[0].runs and not done.wait(RESTART):
                cluster.start(cluster.storages)

    done = threading.Event()
    thread = threading.Thread(target=keep_running)
    thread.start()
    try:
        yield
    finally:
        done.set()
        thread.join()


@pytest.fixture
def site(tmp_path: Path) -> Iterator[Installation]:
    with ExitStack() as stack:
        installation = Installation(tmp_path, stack)
        installation.replace(mysql=())
        yield installation


@pytest.mark.parametrize('kind, why', [('trans_ttid leaf', 'has exited, and reports damage'),
                                       ('obj leaf', 'storage S1 keeps exiting')])
def test_a_restore_that_stops_the_storage_gives_up(site: Installation, kind: str, why: str) -> None:
    """The first page stops it in the copy, and the second in the truncation."""
    site.application().commit({oid: os.urandom(2000) for oid in range(2, 60)})
    site.commit(b'monday')
    site.back_up()
    site.commit(b'mistake')
    site.stop_applications()
    cluster = site.cluster
    cluster.storages[0].stop()
    overwrite(Path(cluster.directory, cluster.database(1)), kind)
    with supervised(cluster):
        cluster.wait_log(cluster.admin, 'RUNNING', 2)
        said = site.restore_in_place('--no-history', status=1)
    assert why in said


def test_a_restore_outlasts_one_restart_of_its_storage(site: Installation) -> None:
    site.commit(b'monday')
    last_night = site.contents()
    site.back_up()
    site.commit(b'mistake')
    with supervised(site.cluster):
        site.restore_in_place(meanwhile=site.cluster.storages[0].kill)
    assert site.contents() == last_night
