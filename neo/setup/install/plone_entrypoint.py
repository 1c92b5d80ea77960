"""Makes the entry script of Plone's image obey USE_NEO (docs/design/migration.md).

An ENTRYPOINT of our own would not do: `kubectl exec` calls the script directly.
"""
import re
from pathlib import Path
from stat import S_IMODE

from ..release import template
from ..system import content_of, write_file

SHELL = re.compile(rb'#!.*\b(ba)?sh\b.*\n')
MARK = b"# Added by NEO's switch_zope"


def entrypoint_of(zope_conf: str) -> Path:
    """Return where Plone's image has the script, given its etc/zope.conf."""
    return Path(zope_conf).absolute().parent.parent / 'docker-entrypoint.sh'


def add_switch(path: Path) -> bool:
    """Put NEO's lines at the start of the script, and return whether that has changed it.

    Raise UsageError or OSError if the script cannot be replaced.
    """
    script = content_of(path) or b''
    first_line = SHELL.match(script)
    is_plones = b'RELSTORAGE_DSN' in script
    if not first_line or not is_plones or MARK in script:
        return False
    switch = template('plone-entrypoint.sh').encode()
    rest = script[first_line.end():]
    found = path.stat()
    write_file(str(path), first_line[0] + switch + b'\n' + rest, S_IMODE(found.st_mode),
               (found.st_uid, found.st_gid))
    return True
