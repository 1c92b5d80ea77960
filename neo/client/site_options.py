"""The options of a Storage that name its sites."""
from collections.abc import Iterable
from typing import Any, NamedTuple

from ..cluster.addresses import parse_masters, readable
from ..protocol import limits
from ..runtime.security.protection import Protection, ProtectionError, protection


class Listed(NamedTuple):
    name: str
    masters: list[tuple[str, int]]
    protection: Protection


def listed_site(name: str, masters: str | Iterable[str], files: tuple[Any, ...],
                prefix: str = '') -> Listed:
    """Check the options of one site, whose names begin with `prefix`.  `files` are the arguments of
    `protection`.  Raises ValueError."""
    addresses = parse_masters(masters if isinstance(masters, str) else ' '.join(masters))
    if not (isinstance(name, str) and 0 < len(name) <= limits.MAX_NAME and name.isprintable()):
        raise ValueError('%sname must be the cluster name, 1 to %d printable characters, not %r'
                         % (prefix, limits.MAX_NAME, name))
    try:
        return Listed(name, addresses, protection(*files))
    except ProtectionError as error:
        raise ValueError('for the other site: ' * bool(prefix) + str(error)) from None


def with_other(first: Listed, name: str | None, masters: str | Iterable[str] | None,
               files: tuple[Any, ...]) -> list[Listed]:
    """Return the listed sites.  Without files of its own, the other site uses those of the first.
    Raises ValueError."""
    if not (name or masters or any(files)):
        return [first]
    if not (name and masters):
        raise ValueError('the other site needs both other-name and other-masters')
    other = listed_site(name, masters, files, 'other_')
    for address in other.masters:
        if address in first.masters:
            raise ValueError('%s is listed as a master of both sites' % readable(address))
    return [first, other if any(files) else other._replace(protection=first.protection)]
