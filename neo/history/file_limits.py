"""What a FileStorage can be and hold.  The user, description and extension of a transaction have
at most 64 KiB each."""
from typing import Any

from ZODB.FileStorage import FileStorage, packed_version

from .errors import MigrationError
from .records import Past

LONGEST = 65535                 # bytes
OF_PYTHON_2 = b'FS21'


def check_format(path: str) -> None:
    """Raise MigrationError unless the file begins as a FileStorage of Python 3 does."""
    with open(path, 'rb') as file:
        start = file.read(len(packed_version))
    if start == OF_PYTHON_2:
        raise MigrationError(
            '%s was written by Python 2. Convert a copy of it first: `zodbupdate'
            ' --convert-py3 --file COPY` (pip install zodbupdate)' % path)
    if start == b'SQLi':
        raise MigrationError('%s is not a FileStorage, but an SQLite database. To name a cluster,'
                             ' give its masters or its configuration file (-f)' % path)
    if start != packed_version:
        raise MigrationError('%s is not a FileStorage' % path)


def is_file(storage: Any) -> bool:
    """Return whether it is a FileStorage, possibly in a compressing or encrypting wrapper."""
    while storage is not None:
        if isinstance(storage, FileStorage):
            return True
        storage = getattr(storage, 'base', None)
    return False


def may_be_file(storage: Any) -> bool:
    """Return whether it is a FileStorage, or a ZEO client whose server may use one."""
    return is_file(storage) or type(storage).__module__.partition('.')[0] == 'ZEO'


def fitted(past: Past) -> tuple[Past, list[str]]:
    """Return the transaction reduced to these limits, and descriptions of what was lost."""
    lost = []
    for name in 'user', 'description':
        text = getattr(past, name)
        if len(text) > LONGEST:
            short = cut(text)
            fields: dict[str, Any] = {name: short}
            past = past._replace(**fields)
            lost.append('its %s has %d bytes, truncated to %d' % (name, len(text), len(short)))
    if len(past.extension) > LONGEST:           # a part of a pickle would mean nothing
        lost.append('its extension has %d bytes, and was not copied' % len(past.extension))
        past = past._replace(extension=b'')
    return past, lost


def cut(text: bytes) -> bytes:
    """Truncate a text to the limit, without splitting a UTF-8 character."""
    for end in range(LONGEST, LONGEST - 4, -1):
        if text[end] & 0xC0 != 0x80:
            return text[:end]
    return text[:LONGEST]                       # it is not UTF-8
