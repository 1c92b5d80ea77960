import tempfile
from collections.abc import Iterator
from pathlib import Path

import pytest

from neo.backup.store.directory import Directory
from neo.tests.servers.mariadb import in_memory

from ..daemons import Cluster
from .clones import copy_disks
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
def clone(single: Site) -> Iterator[Site]:
    """A copy of the disks of `single`, with the same destination for its backups."""
    single.commit({0: b'shared'}, {1: b'blob'})
    single.back_up()
    with Cluster(admin=True, mysql=(), start=False) as cluster:
        copy_disks(single, cluster, 'storage*.sqlite*')
        site = Site(cluster, single.directory)
        site.folder = single.folder
        yield site


@pytest.fixture
def folder() -> Iterator[Directory]:
    """An empty backup directory, locked for writing."""
    with tempfile.TemporaryDirectory(dir=in_memory()) as path, Directory(path).writing() as folder:
        yield folder
