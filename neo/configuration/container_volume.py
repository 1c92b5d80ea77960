"""In a container, data must be on a volume that outlives it (docs/design/configuration.md)."""
import os
import re
from pathlib import Path
from typing import NamedTuple

from ..local.control import CONTAINER, is_container
from ..variables import value_of
from .conf_syntax import UsageError
from .option_sources import check_quotes

DISPOSABLE = 'disposable'       # the value of NEO_CONTAINER for a test, whose data may be lost
IN_MEMORY = 'tmpfs', 'ramfs', 'devtmpfs'
# The kubelet, Docker and Podman keep such volumes in directories with these names.
EMPTY_DIR = re.compile(r'/kubernetes\.io~empty-dir/')
ANONYMOUS = re.compile(r'/[0-9a-f]{64}/_data$')
LOST = ('%(directory)s is %(place)s, so its data would be lost with this container. Mount a named'
        ' volume or a persistent volume claim there, as with `-v neo:%(directory)s`. If it already'
        ' has data, first see "A container has no volume" in docs/troubleshooting.md')


class Mount(NamedTuple):
    source: str                 # the directory of its file system that is mounted
    point: str
    file_system: str


def check(directory: str | Path) -> None:
    """Raise UsageError if this directory, which need not exist yet, vanishes with the container."""
    check_quotes(CONTAINER)
    if not is_container() or value_of(CONTAINER) == DISPOSABLE:
        return
    directory = os.path.realpath(directory)
    table = Path('/proc/self/mountinfo').read_text(errors='surrogateescape')
    if place := temporary_place(directory, table):
        raise UsageError(LOST % {'directory': directory, 'place': place})


def temporary_place(directory: str, table: str) -> str | None:
    """Return where a directory is, according to this table of mounts, unless it is on a volume."""
    above = [mount for mount in map(_parse, table.splitlines())
             if mount.point != '/' and Path(directory).is_relative_to(mount.point)]
    if not above:
        return 'on no volume'
    # Of two mounts at the same point, the later one covers the earlier one.
    mount = max(reversed(above), key=lambda mount: len(mount.point))
    if mount.file_system in IN_MEMORY:
        return 'in memory (%s)' % mount.file_system
    if EMPTY_DIR.search(mount.source):
        return 'on an emptyDir volume'
    if ANONYMOUS.search(mount.source):
        return 'on an anonymous volume'
    return None


def _parse(line: str) -> Mount:
    """Read a line of mountinfo, which writes a space as \\040."""
    fields = line.split(' ')
    point = re.sub(r'\\([0-7]{3})', lambda code: chr(int(code[1], 8)), fields[4])
    return Mount(fields[3], point, fields[fields.index('-') + 1])
