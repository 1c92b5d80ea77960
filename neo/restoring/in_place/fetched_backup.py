"""The first step of a restore if the lost site's backup was fetched into that of a new cluster."""
import shlex
from collections.abc import Callable
from contextlib import AbstractContextManager, nullcontext, suppress

from ...backup.store.errors import BackupError
from ...cluster.formatting import count
from ...cluster.ids import tid_text
from ..places.interface import SitePlace
from .site_backup import alone

PREVIEW = ('%s has the backup of a lost cluster, up to %s, and %s of a new one. The restore would'
           ' first move the latter into a subdirectory. It asks before it changes the cluster')
# Nothing shows which files were fetched: a spare machine may be older than the site.
MOVED = ('%s had the backups of two clusters: that of the one that began later is now in %s. If'
         ' that is the copy that you have fetched, run `neoctl restore --in-place --from %s`')


def separate_clusters(place: SitePlace, say: Callable[[str], None], is_preview: bool,
                      pause: Callable[[], AbstractContextManager[object]] = nullcontext) -> bool:
    """Leave only the lost cluster's backup at the top of the place.  Return whether the restore
    goes on: a preview cannot read it before that."""
    mixture = None
    with suppress(BackupError, OSError):        # a restore from elsewhere may not need the place
        mixture = place.mixture()
    if is_preview:
        if mixture:
            last = max(file.name.last for file in mixture.lost)
            say(PREVIEW % (place.location, tid_text(last), count(len(mixture.new), 'file')))
        return mixture is None
    if mixture or place.is_separating():
        with pause(), alone(place.location, place.access):
            for replaced in place.separate():
                say(MOVED % (place.location, replaced, shlex.quote(str(replaced))))
    return True
