"""`neoctl resume --accept-data` on a neoserver: its data becomes the site."""
from contextlib import closing, suppress
from typing import NamedTuple

from ..history.errors import reason
from .backup_place import FAILURES, BackupPlace
from .own_cluster import OwnCluster
from .settings import Backup
from .writer import Standing

ADMITTED = 'applications are admitted'


class Outcome(NamedTuple):
    text: str
    is_backed_up: bool


def accept(backup: Backup, directory: str) -> Outcome:
    """Take the backup over if that is possible.  The site opens either way: it may be production,
    whose backup a copy has taken."""
    try:
        with closing(BackupPlace(backup.place, backup.key_file, directory)) as site:
            try:
                return Outcome(_take_over(site, OwnCluster(directory)), True)
            except FAILURES:
                with suppress(*FAILURES):
                    site.writer.forget_if_outdated()
                raise
    except FAILURES as error:
        return Outcome('%s, but the site is NOT backed up: %s. Repeat this command once that is'
                       ' solved' % (ADMITTED, reason(error)), False)


def _take_over(site: BackupPlace, cluster: OwnCluster) -> str:
    record = site.check_unused(say=lambda text: None)
    latest = site.latest_cluster()
    state = cluster.state()
    is_own = site.writer.standing(record) is Standing.OWN
    site.claim(record)                  # first: only the writer may change the backup
    text = '%s, and backups go to %s' % (ADMITTED, site.place)
    # Without a record, neobackup has made the backup, and notices by itself if it forks.
    continues = (is_own or record is None) and latest == state.cluster_id[:4].hex()
    if latest is not None and not continues:
        try:
            earlier = site.begin_generation(state)
        except FAILURES:
            # As the writer, an old copy of the volume would fork the backup, with nobody asked.
            if record and not is_own:
                site.writer.forget(record.site)
            raise
        text += ('. The earlier backup is in %s, where nothing expires any more: delete it once you'
                 ' no longer need its points in time' % earlier)
    return text
