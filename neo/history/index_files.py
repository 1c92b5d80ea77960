"""Opening a FileStorage never runs code from its index.

ZODB unpickles `Data.fs.index` without restriction.  The site's user can write that file, and NEO's
programs often run as root.  A real index has only integers, bytes and tuples."""
import threading
from collections.abc import Iterator
from contextlib import contextmanager
from importlib import import_module
from pickle import Unpickler, UnpicklingError
from typing import NoReturn

from ZODB.FileStorage import FileStorage

_LOCK = threading.RLock()


class _DataUnpickler(Unpickler):

    def find_class(self, module: str, name: str) -> NoReturn:
        raise UnpicklingError('the index is ignored, because it refers to %r of module %r'
                              % (name, module))


@contextmanager
def restricted_indexes() -> Iterator[None]:
    """Have each FileStorage that is opened meanwhile ignore an index that names any class or
    function.  It then reads its whole file, as it does without an index.

    A subclass would not do: configuration files and URIs choose their own classes.  Checking the
    file in advance would not do either, because it can be replaced afterwards."""
    names = vars(import_module('ZODB.fsIndex'))
    with _LOCK:
        original = names['Unpickler']
        names['Unpickler'] = _DataUnpickler
        try:
            yield
        finally:
            names['Unpickler'] = original


def open_filestorage(path: str, blob_dir: str | None = None,
                     read_only: bool = False) -> FileStorage:
    with restricted_indexes():
        return FileStorage(path, blob_dir=blob_dir, read_only=read_only)
