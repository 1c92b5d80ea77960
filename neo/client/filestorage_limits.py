"""What a FileStorage has no room for: above 64 KiB it takes no user, description or extension."""
from typing import Any

from ZODB.FileStorage import FileStorage

LONGEST = 65535                 # bytes


def is_file(storage: Any) -> bool:
    """Is it a FileStorage, maybe in a wrapper that compresses or encrypts?"""
    while storage is not None:
        if isinstance(storage, FileStorage):
            return True
        storage = getattr(storage, 'base', None)
    return False


def may_be_file(storage: Any) -> bool:
    """… or is it behind a ZEO server?"""
    return is_file(storage) or type(storage).__module__.partition('.')[0] == 'ZEO'


def fitted(past: Any) -> tuple[Any, list[str]]:
    """The `Past` as a FileStorage can take it, and what was lost, in words."""
    lost = []
    for name in 'user', 'description':
        text = getattr(past, name)
        if len(text) > LONGEST:
            short = cut(text)
            past = past._replace(**{name: short})
            lost.append('its %s has %d bytes, truncated to %d' % (
                name, len(text), len(short)))
    if len(past.extension) > LONGEST:           # a part of a pickle would mean nothing
        lost.append('its extension has %d bytes, and was not copied' % len(past.extension))
        past = past._replace(extension=b'')
    return past, lost


def cut(text: bytes) -> bytes:
    """What there is room for, without a part of a character of UTF-8 at the end."""
    for end in range(LONGEST, LONGEST - 4, -1):
        if text[end] & 0xC0 != 0x80:
            return text[:end]
    return text[:LONGEST]                       # it is something else
