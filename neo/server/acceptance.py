"""`neoctl resume --accept-data` on a neoserver: its data becomes the site."""
from contextlib import closing, suppress

from ..history.errors import reason
from .own_cluster import OwnCluster
from .settings import Backup
from .site_backup import FAILURES, SiteBackup
from .writer import Standing

ADMITTED = 'applications are admitted'


def accept(backup: Backup, directory: str) -> str:
    """Take the backup over if that is possible, and return what has happened.  The site opens
    either way: it may be production, whose backup a copy has taken."""
    try:
        with closing(SiteBackup(backup.place, backup.key_file, directory)) as site:
            try:
                return _take_over(site, OwnCluster(directory))
            except FAILURES:
                with suppress(*FAILURES):       # or the next start would refuse applications again
                    record = site.writer.read()
                    if record and site.writer.standing(record) is Standing.OUTDATED:
                        site.writer.forget(record.site)
                raise
    except FAILURES as error:
        return '%s, but the site is NOT backed up: %s. Repeat this command once that is solved' % (
            ADMITTED, reason(error))


def _take_over(site: SiteBackup, cluster: OwnCluster) -> str:
    record = site.check_unused(say=lambda text: None)
    latest = site.latest_cluster()
    state = cluster.state()
    is_own = site.writer.standing(record) is Standing.OWN
    text = '%s, and backups go to %s' % (ADMITTED, site.place)
    # Without a record, neobackup has made the backup, and notices by itself if it forks.
    continues = (is_own or record is None) and latest == state.cluster_id[:4].hex()
    if latest is not None and not continues:
        text += ('. The earlier backup is in %s, where nothing expires any more: delete it once you'
                 ' no longer need its points in time' % site.begin_generation(state))
    site.claim(record)
    return text
