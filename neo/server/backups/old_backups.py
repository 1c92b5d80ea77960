"""The backups that the site has left behind, as this volume has last seen them.  The backup job
keeps the file, and the supervisor reads it for the status."""
import json
import shlex
from contextlib import suppress
from pathlib import Path

from ...cluster.formatting import size_text
from ...disk import replace_file

FILE = 'old-backups.json'
SHOWN = 8                       # at most so many, oldest first
LINE = ('%s (%s) never expires. Once you no longer need its points in time, run'
        ' `neobackup --remove %s`')

type Sizes = dict[str, int]     # in bytes, by location


class OldBackups:
    """The file names the `place`, because the server's settings may change."""

    def __init__(self, directory: Path, place: object) -> None:
        self._path = directory / FILE
        self._place = str(place)

    def read(self) -> Sizes:
        with suppress(OSError, ValueError, TypeError, KeyError):    # the next look writes it again
            return dict(json.loads(self._path.read_bytes())[self._place])
        return {}

    def save(self, sizes: Sizes) -> None:
        if sizes != self.read():
            with suppress(OSError):     # the status of a full disk has more urgent things to say
                replace_file(self._path, json.dumps({self._place: sizes}).encode())

    def forget(self, location: object) -> None:
        sizes = self.read()
        sizes.pop(str(location), None)
        self.save(sizes)

    def lines(self, options: str = '') -> list[str]:
        """`options` are those with which a command reaches this server."""
        found = [LINE % (location, size_text(size), shlex.quote(location) + options)
                 for location, size in self.read().items() if size]
        return found[:SHOWN]
