"""How a backup or a copy fails: with one line, which shows no password."""
import re
from collections.abc import Iterator
from contextlib import contextmanager

from ..cluster.formatting import printable

NO_BLOB_DIR = 'the source has blobs: specify the blob directory with --blob-dir'
_PASSWORD = re.compile(r'(?<=://)([^\s:/@]*):(?!\d+/)\S*@')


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


@contextmanager
def writing(name: str) -> Iterator[None]:
    """Blame an OSError without a path on this target: a full disk does not say which one it is."""
    try:
        yield
    except OSError as error:
        if error.filename is not None:
            raise
        raise MigrationError('%s: %s' % (name, error.strerror or error))
