"""The one decoder for files that people save: configuration, secrets, passwords, keys and PEM.

An editor may add a byte order mark, choose UTF-16 or end lines with CRLF.  None of that changes
what a file means.
"""
import os
import re
import tempfile
from codecs import BOM_UTF8, BOM_UTF16_BE, BOM_UTF16_LE, BOM_UTF32_BE, BOM_UTF32_LE
from collections.abc import Iterator
from contextlib import contextmanager

# The UTF-32 byte order marks begin with the UTF-16 ones.
MARKS = ((BOM_UTF8, 'utf-8'), (BOM_UTF32_LE, 'utf-32-le'), (BOM_UTF32_BE, 'utf-32-be'),
         (BOM_UTF16_LE, 'utf-16-le'), (BOM_UTF16_BE, 'utf-16-be'))
CONTROL = re.compile(r'[\0-\x08\x0e-\x1f]')
# Files that were joined with `cat` have marks on later lines too.
LEADING_MARKS = re.compile(b'(?m)^(?:%s)+' % BOM_UTF8)


def encoding_of(data: bytes) -> str:
    """Return the encoding of a text file.  Without a mark, the first character has to be ASCII."""
    for mark, encoding in MARKS:
        if data.startswith(mark):
            return encoding
    if b'\0' in data[:2]:
        return 'utf-16-be' if data[0] == 0 else 'utf-16-le'
    return 'utf-8'


def text_bytes(data: bytes) -> bytes:
    """Return a text file in UTF-8, with LF and without marks.  Bytes of an 8-bit encoding stay as
    they are.  Raises UnicodeDecodeError for damaged UTF-16 or UTF-32."""
    encoding = encoding_of(data)
    if encoding != 'utf-8':
        data = data.decode(encoding).encode()
    return LEADING_MARKS.sub(b'', re.sub(b'\r\n?', b'\n', data))


def configuration_text(data: bytes) -> str:
    """Decode a file in UTF-8 or UTF-16; comments may be in other encodings.  Raises ValueError."""
    try:
        data = text_bytes(data)
    except UnicodeDecodeError as error:
        raise ValueError('not a text file, or damaged: %s. Save it as UTF-8' % error) from None
    for number, line in enumerate(data.splitlines(), 1):
        if not line.lstrip().startswith((b'#', b';')):
            try:
                line.decode()
            except UnicodeDecodeError as error:
                raise ValueError(
                    'line %d has a character that is not UTF-8 (%s if it is Latin-1): save the file'
                    ' as UTF-8' % (number, chr(line[error.start]))) from None
    return data.decode(errors='replace')


def normalized(data: bytes) -> bytes:
    """Return `text_bytes` for text, and random bytes unchanged, whatever they begin with."""
    return text_bytes(data) if _is_text(data) else data


def _is_text(data: bytes) -> bool:
    if data.startswith(BOM_UTF8):
        return True
    encoding = encoding_of(data)
    try:
        text = data.decode(encoding)
    except UnicodeDecodeError:
        return False
    if encoding == 'utf-8':
        return not CONTROL.search(text)
    # Most random bytes are valid UTF-16, but hardly any of those characters are ASCII.
    needed = 2 if text.startswith('\ufeff') else len(text) / 2
    return not CONTROL.search(text) and sum(map(str.isascii, text)) >= needed


def spellings(secret: bytes) -> Iterator[bytes]:
    """Yield this normalized secret, and the contents of the files that editors make of it.  NEO 2.2
    takes such bytes for the secret itself."""
    yield secret
    try:
        text = secret.decode()
    except UnicodeDecodeError:
        return
    for mark, encoding in (b'', 'utf-8'), *MARKS:
        for newline in '\n', '\r\n':
            for end in '', '\n':
                yield (mark + (text + end).replace('\n', newline).encode(encoding)).strip()


def read_normalized(path: str | os.PathLike[str]) -> bytes:
    """Return the normalized content of a file.  Raises OSError."""
    with open(path, 'rb') as file:
        return normalized(file.read())


@contextmanager
def normalized_path(path: str) -> Iterator[str]:
    """Yield a path to the normalized content, for a library such as OpenSSL that only takes paths.
    A copy is kept in memory if possible, because it may be a private key.  Raises OSError."""
    with open(path, 'rb') as file:
        data = file.read()
    content = normalized(data)
    if content == data.replace(b'\r\n', b'\n') or content == data:      # OpenSSL accepts CRLF
        yield path
        return
    if not os.path.isdir('/proc/self/fd'):
        with tempfile.NamedTemporaryFile() as named:    # only this user can read it
            named.write(content)
            named.flush()
            yield named.name
        return
    has_memfd = hasattr(os, 'memfd_create')     # some portable builds of Python lack it
    with open(os.memfd_create('neo'), 'wb') if has_memfd else tempfile.TemporaryFile() as copy:
        copy.write(content)
        copy.flush()
        yield '/proc/self/fd/%d' % copy.fileno()
