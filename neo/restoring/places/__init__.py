"""Where the backups of a site's successive clusters are (docs/design/restores.md, "Earlier
clusters").  `place_at` chooses between a directory and a bucket."""
import os
from contextlib import suppress

from ...backup.access import Access, is_in_bucket
from ...client.exception import BucketRefused
from ..generations import NAME as GENERATION
from .bucket import SiteBucket
from .directory import EARLIER, SiteDirectory
from .interface import REPLACED, SitePlace


def place_at(location: str, access: Access) -> SitePlace:
    if is_in_bucket(location):
        return SiteBucket(location, access)
    return SiteDirectory(location, access)


def site_of(location: str) -> str:
    """Return the place of all backups of the site, given one of them."""
    location = location.rstrip('/') if is_in_bucket(location) else os.path.abspath(location)
    parent, _, name = location.rpartition('/')
    is_generation = is_in_bucket(location) and GENERATION.fullmatch(name)
    if is_generation or name.startswith((EARLIER % '', REPLACED % '')):
        return parent
    return location


def earlier_than(location: str, access: Access) -> list[str]:
    """Return the backups of the site's clusters before the one at this location, oldest first."""
    parent, name = os.path.split(location.rstrip('/'))
    is_within_place = is_in_bucket(location) or name.startswith(EARLIER % '')
    return place_at(parent if is_within_place else location, access).before(location)


def numbered_before(location: str, access: Access) -> list[str]:
    """Return the places with lower numbers beside this one, such as /backup/1 for /backup/2,
    highest first.  Sites that restore by hand give each cluster the next number."""
    parent, name = os.path.split(location.rstrip('/'))
    if not name.isdecimal():
        return []
    numbers = _numbers_in(parent, access) or []
    return [os.path.join(parent, other) for other in numbers if int(other) < int(name)]


def numbered_after(location: str, access: Access) -> tuple[list[str], bool]:
    """Return the places with higher numbers beside this one, highest first, and whether they could
    be listed.  If not, return the next number, which need not exist."""
    location = location.rstrip('/') if is_in_bucket(location) else os.path.abspath(location)
    parent, name = os.path.split(location)
    if not name.isdecimal():
        return [], True
    numbers = _numbers_in(parent, access)
    if numbers is None:
        return [os.path.join(parent, str(int(name) + 1).zfill(len(name)))], False
    return [os.path.join(parent, other) for other in numbers if int(other) > int(name)], True


def _numbers_in(parent: str, access: Access) -> list[str] | None:
    """Return the folders that are numbers, highest first, or None if they cannot be listed."""
    with suppress(OSError, BucketRefused, ValueError):      # only one of them may be within reach
        names = place_at(parent, access).subdirectories()
        return sorted(filter(str.isdecimal, names), key=int, reverse=True)
    return None
