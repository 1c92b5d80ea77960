"""Parses oids and tids in the forms in which ZODB's messages and tools print them.

The public functions raise ArgumentTypeError, also for text that might mean another id.
"""
import re
import warnings
from argparse import ArgumentTypeError
from base64 import b64decode
from typing import NamedTuple

from ..protocol.types import MAX_ID, MAX_OID
from . import tids

HEXADECIMAL = r'''(?is)['"]?0x(?P<digits>[0-9a-f]+)L?\b(?P<remark>.*)'''
SIXTEEN_DIGITS = r'(?i)[0-9a-f]{16}'                    # as in fsdump
BYTES = r'''(?s)b?(['"])(.*)\1|b?(\\.*)'''              # a shell may remove the quotes
MEMORY_ADDRESS = r' object at 0x[0-9a-f]+>'             # an object's repr ends with its connection
UNDO_ID = r'[A-Za-z0-9+/]{11}='
BUSHY_LEVELS = 8                # directories in the path of a blob: one for each byte of its oid


class Kind(NamedTuple):
    """The labels that announce an id of this kind, and those of the other kind."""
    labels: str
    other_labels: str


OID = Kind(r'[\w.]*POSKeyError|oid', 'tid|serial')
TID = Kind('tid|serial', 'oid')


class BlobPath(NamedTuple):
    oid: int | None = None
    tid: int | None = None


def oid(text: str) -> int:
    """Parse an oid, or the path of a blob's file or directory."""
    bare = _bare(text, OID)
    found = _id(bare, OID)
    if found is None:
        found = _blob_path(bare).oid
    if found is None and re.fullmatch('[0-9]{1,15}', bare):
        found = int(bare)
        if bare.startswith('0') and found > 9:          # hexadecimal ids are padded so
            raise ArgumentTypeError('%r is not an oid: write 0x%s if it is hexadecimal, or %d if it'
                                    ' is decimal' % (text, bare, found))
    if found is None or found > MAX_OID:
        raise ArgumentTypeError(
            r"%r is not an oid: give one, as 0x2a, 42, b'\x00\x00\x00\x00\x00\x00\x00*' in double"
            ' quotes, or the full path of a blob' % text)
    return found


def exact_tid(text: str) -> int:
    """Parse a tid, or the name of a blob's file."""
    bare = _bare(text, TID)
    found = _tid(text)
    if found is None and re.fullmatch('[0-9]{17,19}', bare):
        found = int(bare)
    if found is None or found >= MAX_ID:
        raise ArgumentTypeError('%r is not a tid, such as 0x040c8a3f1b2d5e00. For a time, use'
                                ' --since or --until' % text)
    tids.check_date(text)
    return found


def first_tid(text: str) -> int:
    """Parse a tid, or a time."""
    if _is_pasted_tid(text):
        return exact_tid(text)
    return tids.tid(text)


def last_tid(text: str) -> int:
    """Parse a tid, or a time.  A time includes its whole second, and a date alone its whole day."""
    if _is_pasted_tid(text):
        return exact_tid(text)
    return tids.span(text, whole_day=True)[1]


def _is_pasted_tid(text: str) -> bool:
    # A timestamp in microseconds has 16 digits too.  A tid begins with 0 until the year 2400.
    if re.fullmatch('[1-9][0-9]{15}', _bare(text, TID)):
        return False
    return _tid(text) is not None


def _tid(text: str) -> int | None:
    bare = _bare(text, TID)
    found = _id(bare, TID)
    if found is None:
        return _blob_path(bare).tid
    return found


def _bare(text: str, kind: Kind) -> str:
    """Remove the label and the punctuation that surround an id in a message."""
    text = re.sub(r'(?i)^(?:%s)\s*[:=]?\s*' % kind.labels, '', text.strip())
    return text.rstrip(',;:)')


def _id(text: str, kind: Kind) -> int | None:
    if found := re.fullmatch(HEXADECIMAL, text):
        if _is_remark(found['remark'], found['digits'], kind):
            return int(found['digits'], 16)
        return None
    if re.fullmatch(SIXTEEN_DIGITS, text):
        return int(text, 16)
    if re.fullmatch(UNDO_ID, text):
        return int.from_bytes(b64decode(text), 'big')
    if found := re.fullmatch(BYTES, text):
        return _from_bytes(found[3] or found[2])
    return None


def _is_remark(rest: str, digits: str, kind: Kind) -> bool:
    """Return whether `rest`, which follows the `digits` of an id, leaves its meaning alone.  A time
    or a class does, as in ZODB's messages."""
    is_separate = re.match(r'''['"]?(?:$|[\s,;:()\]>}`?|]|\.(?:$|\s))''', rest)
    is_arithmetic = re.match(r'\s*[-+]\s*\d', rest)
    has_more_digits = len(digits) < 16 and re.match(r'(?i)(?:[ ,;:]|, )[0-9a-f]+(?:$|[ ,;:])', rest)
    # A ConflictError lists its serials after the oid.
    same_kind = re.split(r'(?i)\b(?:%s)\b' % kind.other_labels, rest)[0]
    same_kind = re.sub(MEMORY_ADDRESS, '', same_kind)
    has_second_id = re.search(r'(?i)\b(?:0x[0-9a-f]|[0-9a-f]{16}\b)', same_kind)
    return bool(is_separate) and not (is_arithmetic or has_more_digits or has_second_id)


def _from_bytes(literal: str) -> int | None:
    with warnings.catch_warnings(action='ignore'):      # of unknown escapes
        try:
            raw = literal.encode().decode('unicode_escape').encode('latin-1')
        except UnicodeError:
            return None
    # Real ids have bytes that need escapes.  '20270103' is a text that kept its quotes.
    is_plain_text = literal.isprintable() and '\\' not in literal
    if len(raw) != 8 or is_plain_text:
        return None
    return int.from_bytes(raw, 'big')


def _blob_path(text: str) -> BlobPath:
    """Return the ids in a path of ZODB's bushy or lawn layout, or of NEO's blob cache."""
    path = text.lower().strip('\'"').removeprefix('no blob file at ')       # as in a POSKeyError
    names = re.split(r'[/\\]+', path.rstrip('/\\'))
    if found := re.fullmatch(r'([0-9a-f]{16})\.([0-9a-f]{16})\.blob', names[-1]):
        return BlobPath(int(found[1], 16), int(found[2], 16))
    if found := re.fullmatch(r'0x([0-9a-f]{1,16})\.blob', names[-1]):
        if any('.blob ' in name for name in names):     # several paths
            return BlobPath()
        return BlobPath(_directory_oid(names[:-1]), int(found[1], 16))
    return BlobPath(_directory_oid(names))


def _directory_oid(names: list[str]) -> int | None:
    """Return the oid of a blob's directory, or None if a part of its path seems to be missing."""
    parents = list(names)
    levels: list[str] = []
    while parents and re.fullmatch('0x[0-9a-f]+', parents[-1]):
        levels.insert(0, parents.pop().removeprefix('0x'))
    if any(re.search(r'\b0x[0-9a-f]', name) for name in parents):
        return None
    if len(levels) == BUSHY_LEVELS and all(len(level) == 2 for level in levels):
        return int(''.join(levels), 16)
    is_abbreviated = parents[-1:] in (['...'], ['…'])
    if len(levels) == 1 and not is_abbreviated:
        # The root is no blob: 0x00 is the first level of a bushy directory.
        return int(levels[0], 16) or None
    return None
