"""Keeps a changed setting from starting a node without its database or state file."""
import fcntl
import os
from pathlib import Path
from urllib.parse import unquote, urlsplit

from ...disk import exists, is_directory, is_file
from ...storage.engine import adapter_of
from ...storage.engine.mysql.mysql_server import DATABASE
from .restarts import Values

Location = Path | tuple[str, ...] | None    # a file, a MySQL database, or none that is configured


def location(values: Values) -> Location:
    """Return where a node keeps its data, regardless of passwords, parameters and links."""
    text = values.get('database') or values.get('state')
    if text is None:
        return None
    if 'mysql' in values.get('adapter', adapter_of(None, text)).lower():
        found = DATABASE.fullmatch(text)
        return found.group('name', 'socket', 'host', 'port') if found else ()
    if text.startswith('file:'):
        text = unquote(urlsplit(text).path)
    return Path(text).resolve() if os.path.isabs(text) else Path(text)


def _is_in_use(path: Location) -> bool:
    """Return whether a storage has locked this database, or a master this state file."""
    if not isinstance(path, Path):
        return False
    for name, lock in (str(path), fcntl.lockf), ('%s.lock' % path, fcntl.flock):
        if os.path.isfile(name):
            with open(name, 'r+b') as file:
                try:
                    lock(file, fcntl.LOCK_EX | fcntl.LOCK_NB)
                except OSError:
                    return True
    return False


def why_not_move(old: Location, new: Location, is_running: bool, may_be_empty: bool) -> str | None:
    """Return why a node cannot start with the `new` location, or None."""
    if is_running:                      # perhaps the operator has already moved and restarted it
        has_moved = _is_in_use(new) and (old == new or not _is_in_use(old))
        return None if has_moved else 'it is running with its data in another place'
    if _is_in_use(new):
        return 'another node is using that file'
    if may_be_empty or isinstance(new, tuple):      # only an operator creates a MySQL database
        return None
    if new is None:
        return 'it would start empty'
    if not (is_file(new) and new.stat().st_size):
        is_lost = isinstance(old, Path) and not exists(old)
        if is_lost and is_directory(new.parent) and not os.listdir(new.parent):      # a new disk
            return None
        return 'it would start empty'
    # `tar` keeps only whole seconds.
    if isinstance(old, Path) and exists(old) and int(old.stat().st_mtime) > new.stat().st_mtime:
        return 'that file is older than %s' % old
    return None
