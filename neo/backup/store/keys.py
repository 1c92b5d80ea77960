"""The key in a key file (docs/design/backup-format.md, "Keys")."""
from codecs import BOM_UTF8

from ...formats.backup_keys import possible_keys
from ...saved_files import is_utf_16
from ..medium.interface import Medium
from ..medium.local import as_medium
from .errors import KEY_SETTING, BackupError, Damaged, WrongKey
from .file_format import Name
from .file_reader import matching_key

SHORTEST_KEY = 32               # bytes
LONGEST_KEY = 4096


def read_key_file(path: str) -> bytes:
    try:
        with open(path, 'rb') as file:
            key = file.read(LONGEST_KEY + 1)
    except OSError as error:            # the path is not shown: it may be the key itself
        raise WrongKey('cannot read the key: %s. %s must give the path of the key file, not the key'
                       % (error.strerror, KEY_SETTING)) from None
    if len(key) > LONGEST_KEY or len(key.strip()) < SHORTEST_KEY:
        raise BackupError('%s is not a key: it needs %d to %d random characters. Make one with'
                          ' `openssl rand -hex 32`' % (path, SHORTEST_KEY, LONGEST_KEY))
    return key


def key_for(directory: str | Medium, path: str) -> bytes:
    """Return the key in the file `path`.  An existing backup gets it in the form in which it was
    begun.  A wrong key is reported when the backup is opened."""
    content = read_key_file(path)
    key = content.removeprefix(BOM_UTF8).strip()
    medium = as_medium(directory)
    try:
        names = sorted(filter(None, map(Name.parse, medium.names())))
    except OSError:                     # it is new, or opening it will report the error
        names = []
    for name in names:
        try:
            return matching_key(medium, name, [key, *possible_keys(content)]) or key
        except Damaged:
            continue
    return key


def check_new_key(key: bytes | None, path: str | None) -> None:
    """Refuse to begin a backup with this key, if that would make an encoding part of it."""
    if key is not None and is_utf_16(key):
        raise BackupError('the key file %s is saved as UTF-16: save it as UTF-8. It then still'
                          ' opens the backups that were made with it' % path)
