"""Which of a site's backups a request means, if it names their place, as NEO_BACKUP does."""
from contextlib import closing
from dataclasses import replace

from transaction.interfaces import TransientError

from ..backup.access import Access
from ..backup.jobs.backing_up import BackupRequest
from ..backup.jobs.comparing import ComparisonRequest
from ..backup.jobs.request import JobRequest
from ..backup.location import Location
from ..backup.source.connector import Connector
from ..backup.store.errors import BackupError
from ..cli.console import Console
from ..client.exception import BucketUnavailable
from .generations import NAME as GENERATION
from .places import place_at, site_of
from .places.interface import SitePlace


def for_site(request: JobRequest, console: Console, is_site: bool) -> JobRequest:
    """Return the request for one backup.  `is_site` says that the location belongs to the place of
    a site, even if that is still empty."""
    place = place_at(request.location, request.access)
    if isinstance(request, BackupRequest):
        return replace(request, location=_to_back_up(request, place, is_site))
    if isinstance(request, ComparisonRequest):
        location = _to_compare(request, place, console)
    elif request.changes_backup and not place.is_bucket:
        location = request.location     # nothing expires by itself in an earlier cluster's backup
    else:
        location = place.newest() or request.location
    if location != request.location:
        console.inform('the latest backup of the site is in %s' % location)
    return replace(request, location=location)


def _to_back_up(request: BackupRequest, place: SitePlace, is_site: bool) -> Location:
    """A backup above the generations would hide them from all later commands."""
    if not place.is_bucket or site_of(place.location) != place.location:
        return request.location
    try:
        if not is_site and place.newest() is None:
            return request.location
    except TransientError:
        if not request.follow:
            raise
        return request.location         # it waits for the store
    own = place.backup_of(_cluster_id(request.connect))
    if own is None and is_site:
        raise BackupError('%s has no backup of this cluster yet, and only the server begins one.'
                          ' It does that within seconds of a restore; otherwise, its status says'
                          ' why not' % place.location)
    if own is None:
        raise BackupError('%s has the backups of other clusters: choose another prefix'
                          % place.location)
    return own


def _to_compare(request: ComparisonRequest, place: SitePlace, console: Console) -> Location:
    try:
        newest = place.newest()
    except BucketUnavailable:
        request.report_failure(console)
        raise
    if newest is None:
        return request.location
    return place.backup_of(_cluster_id(request.connect)) or newest


def _cluster_id(connect: Connector) -> bytes:
    source = connect()
    with closing(source.storage):
        return source.read_state().cluster_id


def is_current(location: Location, site: Location, access: Access) -> bool:
    """Return whether this backup of the site is the one that grows: no later one is beside it."""
    place = place_at(site, access)
    if not place.is_bucket:
        return True
    newest = place.newest()
    is_generation = GENERATION.fullmatch(location.name) is not None
    return is_generation and (newest is None or location not in place.before(newest))
