"""Finds a wrong oid among the records that the saved index of a FileStorage does not cover.

ZODB adds those to its index as it finds them, so a comparison with that index proves nothing.
"""
from contextlib import closing, suppress
from typing import BinaryIO

from ZODB.FileStorage import FileIterator, FileStorage
from ZODB.FileStorage.format import DATA_HDR_LEN

from ...history.errors import MigrationError
from ...history.index_files import restricted_indexes
from .data_file import NONSENSE, OID_AND_LENGTH, POINTER, broken_chain
from .revision_chains import RevisionChains

NO_INDEX = 'is missing or unusable: copy that file too. If it is lost,'
OLD_INDEX = ('is older than that record: if the site is running, stop it normally, so that it saves'
             ' the index, and repeat the command. Otherwise,')
UNKNOWN = ('%s. Only the index of its site shows which revisions are current, but %s.index %s'
           ' --no-check copies the objects as ZODB finds them, and some may be wrong')


class _IndexLoader(FileStorage):  # type: ignore[misc]
    """Has just enough of a storage to accept or ignore the saved index, as ZODB does."""

    def __init__(self, path: str, file: BinaryIO) -> None:
        self.__name__ = self._file_name = path
        self._file = file
        self._is_read_only = True


def check_unindexed(path: str) -> None:
    """Raise MigrationError if such a record names the wrong object.  Other damage is left
    to the copy, which meets it too, and may have a way around it."""
    with closing(FileIterator(path)) as transactions:
        file = transactions._file       # a second `open` could find what a pack has put there
        first = transactions._pos
        saved = None
        with restricted_indexes(), suppress(*NONSENSE):
            saved = _IndexLoader(path, file)._restore_index()
        chains = RevisionChains(file)
        if saved is not None:
            index, first, _ = saved
            chains.continue_from(index._data)
        transactions._pos = first
        with suppress(*NONSENSE):
            place = _first_wrong(transactions, chains)
            if place is not None:
                advice = NO_INDEX if saved is None else OLD_INDEX
                raise MigrationError(UNKNOWN % (broken_chain(path, place).damage, path, advice))


def _first_wrong(transactions: FileIterator, chains: RevisionChains) -> int | None:
    file = transactions._file
    for transaction in transactions:
        place: int = transaction._pos
        while place + DATA_HDR_LEN <= transaction._tend:
            file.seek(place)
            header = file.read(DATA_HDR_LEN)
            if not chains.add(header, place, transaction):
                return place
            _, size = OID_AND_LENGTH.unpack(header)
            place += DATA_HDR_LEN + (size or POINTER)
    return None
