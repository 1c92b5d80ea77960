"""Helpers for tests in which two clusters write to one backup."""
import shutil
from typing import Any

from neo.backup.saving.appending import Copying
from neo.backup.source.source import BackupClient
from neo.protocol.types import Cut

from ..daemons import Cluster
from .sites import Site, address, succeeds


def copy_disks(site: Site, cluster: Cluster, pattern: str) -> None:
    """Start `cluster` with copies of these files of the site."""
    site.storage.close()
    site.cluster.stop()
    for path in site.cluster.directory.glob(pattern):
        copy = shutil.copytree if path.is_dir() else shutil.copy
        copy(path, cluster.directory / path.name)
    site.cluster.start()
    site.storage = site.cluster.client(cache_size=0)
    cluster.start()


def night(*sites: Site) -> None:
    for site in sites:
        site.commit({0: b'edited'}, {1: site.cluster.masters.encode()})
        site.back_up_with(lambda: False, keep=0)


def would_diverge(site: Site, forced_at: int = 0, **changes: Any) -> bool:
    """Judge the site as if its state had these changes, or a forced start had cut its history."""
    source = BackupClient('test', site.storage)
    state = source.read_state()._replace(**changes)
    if forced_at:
        cut = Cut(state.history, b'forced', forced_at, state.last, (b'storage',))
        state = state._replace(history=cut.history, cuts=(cut,))
    with site.open().reading() as folder:
        return Copying(folder, source, site.said.append, lambda: False).tips.is_diverged(state)


def is_undecided(site: Site, *options: object) -> bool:
    return 'this restore depends on the branch' in site.refused(*options)


def restore_in_place(site: Site, *options: object) -> None:
    site.truncate(0)
    succeeds('--restore', site.folder, *address(site.cluster), *options)
