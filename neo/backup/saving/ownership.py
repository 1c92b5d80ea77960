"""Whose backup it is.  After a disaster, that of the lost cluster is all that is left."""
from ..source.source import State
from ..store.directory import Directory
from ..store.errors import BackupError


def check_owner(directory: Directory, state: State, cluster: str) -> None:
    """Raise BackupError unless the cluster of this state and name may change the backup."""
    file, is_remote = directory.any_file, directory.medium.is_remote
    owners = directory.claims | ({file.cluster_id.hex()} if file else set())
    remedy = 'use a new %s' % ('prefix' if is_remote else 'directory')
    if owners - {state.cluster_id.hex()}:
        named = ', %snamed %s' % ('also ' * (file.cluster == cluster), file.cluster) if file else ''
        raise BackupError('%s holds the backup of another cluster%s: %s'
                          % (directory.path, named, remedy))
    # A directory has no claim, and its own cluster must be able to replace its only file.
    if not owners and directory.branches and (is_remote or not state.last):
        raise BackupError('%s holds a damaged backup, which may be that of another cluster: %s'
                          % (directory.path, remedy))
