"""FileStorage limits the user, description and extension of a transaction to 64 KiB each."""
from typing import Any

from ZODB.FileStorage import FileStorage

LONGEST = 65535                 # bytes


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


def fitted(past: Any) -> tuple[Any, list[str]]:
    """Return the `Past` reduced to these limits, and descriptions of what was lost."""
    lost = []
    for name in 'user', 'description':
        text = getattr(past, name)
        if len(text) > LONGEST:
            short = cut(text)
            past = past._replace(**{name: short})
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
