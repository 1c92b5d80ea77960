"""Whether an argument of `neomigrate` names a cluster, a URI or a file.  An existing file is never
taken for a list of masters."""
import os
import re

from ..cluster.addresses import parse_list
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


def check_masters(side: str) -> None:
    """MigrationError if it is written like HOST:PORT, and there is no such address, nor a file."""
    if _LIKE_MASTERS.fullmatch(side) and not os.path.exists(side):
        try:
            parse_list(side)
        except ValueError as error:
            raise MigrationError(str(error))
