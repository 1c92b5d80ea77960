"""Reading what `rescue.py` has saved, without loading a pickle."""
import re
import struct
from collections import Counter
from contextlib import closing
from pathlib import Path
from typing import Any, NamedTuple

from ZODB.FileStorage import FileIterator
from ZODB.POSException import POSError
from ZODB.utils import u64

from ..cluster.ids import tid_text
from ..cluster.records.references import class_name
from ..disk import exists
from ..protocol.types import Encoding

NAME = re.compile(r'removed-[0-9a-f]{16}-(?P<last>[0-9a-f]{16})-\w+')
MISSING_BLOBS = 'missing-blobs'     # a file that lists them


class Transaction(NamedTuple):
    tid: int
    user: str
    description: str
    classes: Counter[str]       # of the objects that it wrote; '' if unknown or deleted


class Rescue(NamedTuple):
    directory: Path
    transactions: list[Transaction]
    problem: str                # what is missing, or ''


def rescues(directory: Path) -> list[Rescue]:
    """Return the rescues in `directory`, oldest first, or that rescue itself.  Raise OSError."""
    paths = [directory] if NAME.fullmatch(directory.resolve().name) else sorted(directory.iterdir())
    return [_read(path, int(found['last'], 16)) for path in paths
            if (found := NAME.fullmatch(path.resolve().name) or NAME.fullmatch(path.name))]


def _read(directory: Path, last: int) -> Rescue:
    found: list[Transaction] = []
    problem = ''
    try:
        with closing(FileIterator(str(directory / 'Data.fs'))) as file:
            for saved in file:
                found.append(_transaction(saved))
    except OSError as error:
        problem = 'Data.fs cannot be read: %s' % error.strerror
    except (POSError, ValueError, struct.error) as error:
        problem = 'Data.fs is corrupt: %s' % error
    if not problem and (not found or found[-1].tid != last):
        problem = 'Data.fs is incomplete: it should end with %s' % tid_text(last)
    if not problem and exists(directory / MISSING_BLOBS):
        problem = 'some blobs no longer existed: the file %s lists them' % MISSING_BLOBS
    return Rescue(directory, found, problem)


def _transaction(saved: Any) -> Transaction:
    return Transaction(
        u64(saved.tid), saved.user.decode(errors='replace'),
        saved.description.decode(errors='replace'),
        Counter(class_name(Encoding.PLAIN, record.data or b'') for record in saved))
