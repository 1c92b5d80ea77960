"""The place in which this volume has last seen a backup of its cluster.  That tells a place which
was emptied from one which is new."""
import json
from contextlib import suppress
from pathlib import Path
from typing import NamedTuple

from ...disk import replace_file

FILE = 'backup-place.json'


class Sighting(NamedTuple):
    place: str
    cluster_id: str             # in hexadecimal
    tenure: str                 # of the writer's record


class LastPlace:

    def __init__(self, directory: str) -> None:
        self._path = Path(directory, FILE)
        self.sighting: Sighting | None = None
        self._is_saved = True
        with suppress(FileNotFoundError, ValueError, TypeError):
            self.sighting = Sighting(**json.loads(self._path.read_bytes()))

    def remember(self, sighting: Sighting) -> None:
        if sighting != self.sighting or not self._is_saved:
            self.sighting = sighting
            self._is_saved = False
            with suppress(OSError):     # the backup matters more, and the next job tries again
                replace_file(self._path, json.dumps(sighting._asdict()).encode())
                self._is_saved = True
