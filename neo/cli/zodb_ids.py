"""Parses oids and tids in the forms in which ZODB's messages and tools print them."""
import re
import warnings
from argparse import ArgumentTypeError
from base64 import b64decode

from ..protocol.types import MAX_ID, MAX_OID
from . import tids

LABEL = re.compile(r'(?:[\w.]*POSKeyError|oid|tid|serial)\s*[:=]?\s*', re.IGNORECASE)
HEXADECIMAL = re.compile(r'''['"]?0x([0-9a-f]+)L?\b''', re.IGNORECASE)      # a time may follow
SIXTEEN_DIGITS = re.compile(r'[0-9a-f]{16}', re.IGNORECASE)                 # as in fsdump
BYTES = re.compile(r'''b?(['"])(.*)\1|b?(\\.*)''', re.DOTALL)   # a shell may remove the quotes
UNDO_ID = re.compile(r'[A-Za-z0-9+/]{11}=')


def oid(text: str) -> int:
    found = _id(text)
    if found is None and re.fullmatch('[0-9]{1,15}', _bare(text)):
        found = int(_bare(text))
    if found is None or found > MAX_OID:
        raise ArgumentTypeError(
            r"%r is not an oid: give 0x2a, 42, or b'\x00\x00\x00\x00\x00\x00\x00*' in double quotes"
            % text)
    return found


def exact_tid(text: str) -> int:
    found = _id(text)
    if found is None and re.fullmatch('[0-9]{17,19}', _bare(text)):
        found = int(_bare(text))
    if found is None or found >= MAX_ID:
        raise ArgumentTypeError('%r is not a tid, such as 0x040c8a3f1b2d5e00. For a time, use'
                                ' --since or --until' % text)
    return found


def first_tid(text: str) -> int:
    """Parse a tid, or a time."""
    return tids.tid(text) if _id(text) is None else exact_tid(text)


def last_tid(text: str) -> int:
    """The same, but a time includes its whole second."""
    return tids.span(text)[1] if _id(text) is None else exact_tid(text)


def _bare(text: str) -> str:
    text = text.strip()
    label = LABEL.match(text)
    return text[label.end() if label else 0:].rstrip(',;:)')


def _id(text: str) -> int | None:
    text = _bare(text)
    if found := HEXADECIMAL.match(text):
        return int(found[1], 16)
    if SIXTEEN_DIGITS.fullmatch(text):
        return int(text, 16)
    if UNDO_ID.fullmatch(text):
        return int.from_bytes(b64decode(text), 'big')
    if found := BYTES.fullmatch(text):
        with warnings.catch_warnings(action='ignore'):      # of unknown escapes
            try:
                raw = (found[3] or found[2]).encode().decode('unicode_escape').encode('latin-1')
            except UnicodeError:
                return None
        if len(raw) == 8:
            return int.from_bytes(raw, 'big')
    return None
