"""`neoctl resume --accept-data` on a neoserver: its data becomes the site."""
from contextlib import closing, suppress
from typing import NamedTuple

from ...history.errors import reason
from ..own_cluster import OwnCluster
from ..settings import Backup
from ..volume import Volume
from .admission import ADMITTED
from .backup_place import FAILURES, BackupPlace
from .lookout import Lookout
from .right_to_write import Data, Verdict, decide


class Outcome(NamedTuple):
    text: str
    is_backed_up: bool


def accept(backup: Backup, directory: str) -> Outcome:
    """Take the backup over if that is possible.  The site opens either way: it may be production,
    whose backup a copy has taken."""
    try:
        with closing(BackupPlace(backup.place, backup.key_file, directory)) as site:
            try:
                return Outcome(_take_over(site, directory), True)
            except FAILURES:
                with suppress(*FAILURES):
                    record = site.writer.read()
                    if not site.writer.is_own(record):
                        site.writer.give_up(record)
                raise
    except FAILURES as error:
        return Outcome('%s, but the site is NOT backed up: %s. Repeat this command once that is'
                       ' solved' % (ADMITTED, reason(error)), False)


def _take_over(site: BackupPlace, directory: str) -> str:
    cluster = OwnCluster(directory)
    record = site.check_unused(say=lambda text: None)
    latest = site.latest_cluster()
    lookout = Lookout(site, Volume(directory), cluster)
    facts = lookout.look(cluster.description())
    if lookout.error:
        raise lookout.error
    state = cluster.state()
    is_own = site.writer.is_own(record)
    was_emptied = decide(facts).verdict is Verdict.EMPTIED
    site.claim(record, renews=was_emptied)      # first: only the writer may change the backup
    text = '%s, and backups go to %s' % (ADMITTED, site.place)
    # Without a record, neobackup has made the backup.
    continues = (is_own or record is None) and facts.data in (Data.ALL, Data.UNSETTLED)
    if latest is None or was_emptied or continues:
        return text
    try:
        earlier = site.begin_generation(state)
    except FAILURES:
        # As the writer, an old copy of the volume would fork the backup, with nobody asked.
        if record and not is_own:
            site.writer.give_up(site.writer.read())
        raise
    return text + ('. The earlier backup is in %s, where nothing expires any more. The summary'
                   ' says how to remove it' % earlier)
