import tempfile
from collections.abc import Iterator
from pathlib import Path

import pytest

from neo.backup.store.directory import Directory
from neo.tests.servers.mariadb import in_memory

from ..daemons import Cluster
from .sites import Site


@pytest.fixture
def kind_of_medium() -> str:
    """See `on_both_media`."""
    return 'directory'


@pytest.fixture
def site(kind_of_medium: str) -> Iterator[Site]:
    """In memory, where an fsync costs nothing."""
    with Cluster(storages=2, admin=True) as cluster, tempfile.TemporaryDirectory(
            dir=in_memory()) as directory:
        cluster.wait_running()
        yield Site(cluster, Path(directory), kind_of_medium)


@pytest.fixture
def single(tmp_path: Path, kind_of_medium: str) -> Iterator[Site]:
    with Cluster(admin=True, mysql=()) as cluster:
        cluster.wait_running()
        yield Site(cluster, tmp_path, kind_of_medium)


@pytest.fixture
def folder() -> Iterator[Directory]:
    """An empty backup directory, locked for writing."""
    with tempfile.TemporaryDirectory(dir=in_memory()) as path, Directory(path).writing() as folder:
        yield folder
