"""Finds a disk that this machine is meant to mount, and has not."""
import os
import re
from contextlib import suppress
from pathlib import Path

FSTAB = 'etc/fstab'
UNITS = 'etc/systemd/system'
# Unlike os.path.ismount, this table also has the bind mounts within one file system.
MOUNTED = 'proc/self/mountinfo'


def missing_mount(directory: str, root: Path = Path('/')) -> str | None:
    """Return a mount point on the way to this directory, if nothing is mounted there.  The
    system's tables are below `root`."""
    mounted = _column(root / MOUNTED, 4)
    path = Path(os.path.realpath(directory))
    configured = {os.path.realpath(point)
                  for point in (*_column(root / FSTAB, 1), *_of_units(root / UNITS))}
    # Only the nearest disk matters.  A spare disk above it may well be absent.
    for point in map(str, [path, *path.parents]):
        if point in mounted:
            break
        if point != '/' and point in configured:
            return point
    return None


def _column(table: Path, number: int) -> list[str]:
    """Return the paths in a table of mounts, which writes a space as \\040."""
    paths = []
    for line in _text(table).splitlines():
        fields = line.split()
        if len(fields) > number and not fields[0].startswith('#'):
            paths.append(re.sub(r'\\([0-7]{3})', lambda code: chr(int(code[1], 8)), fields[number]))
    return [path for path in paths if path.startswith('/')]     # swap has `none`


def _of_units(units: Path) -> list[str]:
    return [point for unit in units.glob('*.mount')
            for point in re.findall(r'(?m)^Where *= *(/.*?) *$', _text(unit))]


def _text(path: Path) -> str:
    with suppress(OSError):
        return path.read_text(errors='surrogateescape')
    return ''
