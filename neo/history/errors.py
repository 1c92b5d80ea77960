"""How a backup or a copy fails: with one line, which shows no password."""
import re

from ..cluster.formatting import printable

NO_BLOB_DIR = 'the source has blobs: specify the blob directory with --blob-dir'
_PASSWORD = re.compile(r'(?<=://)([^\s:/@]*):[^\s/]*@')


class MigrationError(Exception):
    """Says in one line why the work cannot continue."""


class Interrupted(Exception):
    """The operator does not want to wait for the end."""


def reason(error: BaseException) -> str:
    """Return why something has failed, in one line."""
    if isinstance(error, OSError) and error.filename:
        return printable('%s: %s' % (error.filename, error.strerror))
    line = ' '.join(str(error).split())
    return printable(without_passwords(line)) or type(error).__name__


def without_passwords(text: str) -> str:
    """Remove the passwords from the URIs in a text."""
    return _PASSWORD.sub(r'\1@', text)
