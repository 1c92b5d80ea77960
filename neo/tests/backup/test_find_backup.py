"""What the installer learns about a backup directory before it starts a new storage."""
from pathlib import Path

from ...scripts.setup import find_backup
from ...setup.install.earlier_backup import FOUND, NOT_FOUND
from ..daemons import Cluster
from .sites import Site, run


def test_only_readable_transactions_count(tmp_path: Path) -> None:
    def answer() -> str:
        return run(site.folder, main=find_backup.main)[1].strip()

    with Cluster(admin=True) as cluster:
        cluster.wait_running()
        site = Site(cluster, tmp_path)
        site.back_up()
        assert answer() == NOT_FOUND
        site.commit({0: b'root'})
        site.back_up()
    assert answer() == FOUND
    for file in site.files():
        file.write_bytes(b'junk')
    assert answer() == 'its files are damaged'
