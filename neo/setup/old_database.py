"""The Data.fs that `neoctl replace-zeo` has copied, and whether it has got commits since.

The command writes a file into the server's data directory, where the admin node reads it.  A
variable would need a restart of the server.
"""
import json
import os
import struct
from pathlib import Path
from typing import NamedTuple

NAME = 'old-database.json'
# "Return to ZEO" in docs/way-back.md creates a file with this suffix before it exports.
RETURNED = '.returned'
HEADER = struct.Struct('>QQc')          # of a transaction: its tid, length and status
LENGTH = struct.Struct('>Q')            # repeated at its end
UNFINISHED = b'c'


class OldDatabase(NamedTuple):
    """A FileStorage, with its size and its last tid at the end of the final copy."""
    path: str
    size: int
    last_tid: int

    def has_new_commits(self) -> bool:
        """Return False if the file is gone.  Raise OSError if not even its size can be known."""
        try:
            size = os.stat(self.path).st_size
        except (FileNotFoundError, NotADirectoryError):
            return False
        if size == self.size or os.path.exists(self.path + RETURNED):
            return False
        # A pack changes the size too, so the tid decides.  Without it: a pack only shrinks a file.
        last_tid = final_tid(self.path, size)
        if last_tid is None:
            return size > self.size
        return last_tid > self.last_tid


def final_tid(path: str, size: int) -> int | None:
    """Return None if the file cannot be read, or does not end with a complete transaction."""
    try:
        with open(path, 'rb') as file:
            end = file.seek(size - LENGTH.size)
            length, = LENGTH.unpack(file.read(LENGTH.size))
            file.seek(max(0, end - length))
            tid, declared_length, status = HEADER.unpack(file.read(HEADER.size))
    except (OSError, struct.error):
        return None
    if declared_length != length or status == UNFINISHED:
        return None
    return int(tid)


def read(directory: Path) -> OldDatabase | None:
    """Raise OSError, or ValueError if the file is damaged."""
    try:
        fields = json.loads((directory / NAME).read_bytes())
        return OldDatabase(str(fields['path']), int(fields['size']), int(fields['last_tid']))
    except FileNotFoundError:
        return None
    except (KeyError, TypeError, ValueError):
        raise ValueError('%s is damaged' % (directory / NAME))
