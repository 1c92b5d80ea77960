"""A copy made with --no-history or --no-blobs says so in its own transactions, so the marks survive
any further copy (docs/design/restore-copying.md).

The marks are items of the extension.  They are appended to its pickle, which is never loaded."""
import pickle
import re

from ..history.file_limits import LONGEST

NO_HISTORY, NO_BLOBS = b'neo.no-history', b'neo.no-blobs'
_EMPTY = pickle.PROTO + b'\3' + pickle.EMPTY_DICT + pickle.STOP
_POINT = re.compile(re.escape(NO_HISTORY) + b'.{5,9}(0x[0-9a-f]{16})', re.DOTALL)


def marked(extension: bytes, point: int = 0, placeholders: bool = False) -> bytes:
    """Return the extension with the tid of the state that is copied, and the mark of placeholders.
    The marks replace an extension that is no pickle, or leaves no room in a FileStorage."""
    items = b''
    if point:
        items += _text(NO_HISTORY) + _text(b'%#018x' % point)
    if placeholders:
        items += _text(NO_BLOBS) + pickle.NEWTRUE
    if not items:
        return extension
    # One byte takes the place of STOP, so that a frame of protocol 4 keeps its length.
    items = pickle.MARK + items + pickle.SETITEMS + pickle.STOP
    if not extension.endswith(pickle.STOP) or len(extension) + len(items) > LONGEST:
        extension = _EMPTY
    return extension[:-1] + items


def point_of(extension: bytes) -> int:
    """Return the tid of the state whose copy began with this transaction, or 0."""
    return int([b'0', *_POINT.findall(extension)][-1], 16)


def has_placeholders(extension: bytes) -> bool:
    return NO_BLOBS in extension


def _text(text: bytes) -> bytes:
    return pickle.BINUNICODE + len(text).to_bytes(4, 'little') + text
