"""The child of a neoserver that compares the backup with the cluster."""
from contextlib import closing

from ...backup.location import InBucket, Location, parse_location
from ...cli.console import Console
from ..own_cluster import OwnCluster
from ..settings import Backup
from .backup_place import FAILURES, BackupPlace
from .own_requests import check_request


def check(backup: Backup, directory: str, console: Console) -> int:
    """Return the exit status.  Raises FAILURES."""
    cluster = OwnCluster(directory)
    cluster_id = cluster.id()
    try:
        with closing(BackupPlace(backup.place, backup.key_file, directory)) as site:
            location = site.backups.location_for(cluster_id)
    except FAILURES:
        # Nobody reads the log, and the next check is a week away.
        for generation in _generations(backup.place, cluster):
            check_request(backup, generation, cluster.conf).report_failure(console)
        raise
    return check_request(backup, location, cluster.conf).run(console)


def _generations(place: Location, cluster: OwnCluster) -> list[Location]:
    """Return where the cluster is saved, without asking the bucket.  The next good check ends only
    an alert under that name."""
    if not isinstance(place, InBucket):
        return [place]
    return [parse_location(name) for name in cluster.reported_backups()
            if name.rpartition('/')[0] == str(place)]
