"""A cached file of a blob in the cluster is checked at its first use."""
import shutil
from collections.abc import Callable
from pathlib import Path

import pytest

from ...client.blobs.digests import is_intact
from ...client.blobs.record import oids_of
from ..counting import calls_of
from ..daemons import Cluster
from .blob_calls import LARGE, commit, corrupt, files, read

Place = tuple[bytes, bytes]


def uploaded(cluster: Cluster, directory: Path) -> Place:
    return commit(cluster.client(blob_dir=directory), blob=LARGE)['blob']


def downloaded(cluster: Cluster, directory: Path) -> Place:
    place = commit(cluster.client(), blob=LARGE)['blob']
    cluster.client(blob_dir=directory).loadBlob(*place)
    return place


def without_digest(cluster: Cluster, directory: Path) -> Place:
    """As NEO 2.9 leaves it."""
    place = downloaded(cluster, directory)
    digest, = directory.rglob('*.xxh3')
    digest.unlink()
    return place


@pytest.mark.parametrize('cache', [uploaded, downloaded, without_digest])
def test_a_corrupt_file_is_fetched_again(cluster: Cluster, tmp_path: Path,
                                         cache: Callable[[Cluster, Path], Place]) -> None:
    place = cache(cluster, tmp_path)
    path, = files(tmp_path)
    for offset in 0, -1:
        corrupt(path, offset)
        assert read(cluster.client(blob_dir=tmp_path), place) == LARGE


@pytest.mark.parametrize('cache, transfers', [(uploaded, 0), (downloaded, 0), (without_digest, 1)])
def test_the_cluster_is_read_only_for_a_missing_digest(
        cluster: Cluster, tmp_path: Path, cache: Callable[[Cluster, Path], Place],
        transfers: int) -> None:
    place = cache(cluster, tmp_path)
    path, = files(tmp_path)
    inode = path.stat().st_ino
    with calls_of(oids_of) as calls:
        for _ in range(2):
            assert read(cluster.client(blob_dir=tmp_path), place) == LARGE
            assert path.stat().st_ino == inode
    assert len(calls) == transfers


def test_a_file_is_checked_once_unless_its_client_has_downloaded_it(cluster: Cluster,
                                                                    tmp_path: Path) -> None:
    place = commit(cluster.client(), blob=LARGE)['blob']
    for expected in 0, 1:
        storage = cluster.client(blob_dir=tmp_path)
        with calls_of(is_intact) as checks:
            assert read(storage, place) == read(storage, place) == LARGE
        assert len(checks) == expected


def test_a_file_is_checked_again_once_it_is_replaced_or_truncated(cluster: Cluster,
                                                                  tmp_path: Path) -> None:
    storage = cluster.client(blob_dir=tmp_path / 'blobs')
    places = commit(storage, one=b'one', two=b'two')
    one, two = [Path(storage.loadBlob(*place)) for place in places.values()]
    Path(shutil.copy(two, tmp_path)).replace(one)
    assert read(storage, places['one']) == b'one'
    two.chmod(0o600)
    two.write_bytes(b't')
    assert read(storage, places['two']) == b'two'
