"""Which bytes of a key file a backup directory is encrypted with.

NEO 2.2 takes a byte order mark, UTF-16 or CRLF for part of the key.  A directory therefore has one
of several spellings of its key, and any file with that key opens it.
"""
from ...saved_files import normalized, spellings
from ..medium.interface import Medium
from ..medium.local import as_medium
from .checksums_and_encryption import read_key_file
from .errors import BackupError, Damaged
from .file_format import Name, read_summary


def key_for(directory: str | Medium, path: str) -> bytes:
    """Return the spelling of the key in the file `path` that the directory uses.  A new directory
    gets the one with which NEO 2.2 opens it, given the same file."""
    content = read_key_file(path)
    literal, key = content.strip(), normalized(content).strip()
    usual = list(spellings(key))
    candidates = list(dict.fromkeys([literal, *usual]))
    try:
        names = sorted(filter(None, map(Name.parse, as_medium(directory).names())))
    except OSError:                     # it is new, or opening it will report the error
        names = []
    for name in names:
        try:
            return next((other for other in candidates if _opens(directory, name, other)), key)
        except Damaged:
            continue
    return literal if literal in usual else key


def _opens(directory: str | Medium, name: Name, key: bytes) -> bool:
    try:
        read_summary(directory, name, key)
    except Damaged:
        raise
    except BackupError:
        return False
    return True
