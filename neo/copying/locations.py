"""Whether an argument of `neomigrate` names a cluster, a URI or a file.  An existing file is never
taken for a list of masters."""
import os
import re
from contextlib import suppress

from ..cluster.addresses import parse_list, parse_masters, with_master_port
from ..history.errors import MigrationError

_LIKE_MASTERS = re.compile(r'[^/]+:\d+')


def is_uri(side: str) -> bool:
    return side.startswith('zconfig:') or '://' in side


def is_cluster(side: str) -> bool:
    """A list of HOST:PORT that is not the name of a file."""
    if is_uri(side) or os.path.exists(side):
        return False
    try:
        return bool(parse_list(side))
    except ValueError:
        return False


def with_ports(source: str, destination: str) -> tuple[str, str]:
    """Add the usual port to a side that lists masters without it.  One side has to be a cluster,
    but beside a cluster, a new file may have any name."""
    if is_cluster(source) or is_cluster(destination):
        return source, destination
    is_destination_named = destination == os.environ.get('NEO_MASTERS')
    if _names_masters(source) and not is_destination_named:
        return with_master_port(source), destination
    if _names_masters(destination):
        return source, with_master_port(destination)
    return source, destination


def _names_masters(side: str) -> bool:
    """A single word is more likely a mistyped file name, unless the environment has it too."""
    if not is_uri(side) and not os.path.exists(side):
        with suppress(ValueError):
            return len(parse_masters(side)) > 1 or side == os.environ.get('NEO_MASTERS')
    return False


def check_masters(side: str) -> None:
    """MigrationError if it is written like HOST:PORT, and there is no such address, nor a file."""
    if _LIKE_MASTERS.fullmatch(side) and not os.path.exists(side):
        try:
            parse_list(side)
        except ValueError as error:
            raise MigrationError(str(error))
