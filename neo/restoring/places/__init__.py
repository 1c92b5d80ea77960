"""Where the backups of a site's successive clusters are (docs/design/restores.md, "Earlier
clusters").  `place_at` chooses between a directory and a bucket."""
import os

from ...backup.access import Access
from ...backup.location import InBucket, InDirectory, Location
from ..generations import NAME as GENERATION
from .bucket import SiteBucket
from .directory import EARLIER, SiteDirectory
from .interface import REPLACED, SitePlace


def place_at(location: Location, access: Access) -> SitePlace:
    if isinstance(location, InBucket):
        return SiteBucket(location, access)
    return SiteDirectory(location, access)


def site_of(location: Location) -> Location:
    """Return the place of all backups of the site, given one of them."""
    if isinstance(location, InDirectory):
        location = InDirectory(os.path.abspath(location.path))
    elif GENERATION.fullmatch(location.name):
        return location.parent
    if location.name.startswith((EARLIER % '', REPLACED % '')):
        return location.parent
    return location


def earlier_than(location: Location, access: Access) -> list[Location]:
    """Return the backups of the site's clusters before the one at this location, oldest first."""
    is_within_place = isinstance(location, InBucket) or location.name.startswith(EARLIER % '')
    return place_at(location.parent if is_within_place else location, access).before(location)
