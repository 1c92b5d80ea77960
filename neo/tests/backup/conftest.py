import tempfile
from collections.abc import Iterator
from pathlib import Path

import pytest

from neo.backup.store.directory import Directory
from neo.tests.servers.mariadb import in_memory

from ..daemons import Cluster
from .sites import Site


@pytest.fixture
def site() -> Iterator[Site]:
    """In memory, where an fsync costs nothing."""
    with Cluster(storages=2, admin=True) as cluster, tempfile.TemporaryDirectory(
            dir=in_memory()) as directory:
        cluster.wait_running()
        yield Site(cluster, Path(directory))


@pytest.fixture
def single(tmp_path: Path) -> Iterator[Site]:
    with Cluster(admin=True, mysql=()) as cluster:
        cluster.wait_running()
        yield Site(cluster, tmp_path)


@pytest.fixture
def folder() -> Iterator[Directory]:
    """An empty backup directory, locked for writing."""
    with tempfile.TemporaryDirectory(dir=in_memory()) as path, Directory(path).writing() as folder:
        yield folder
