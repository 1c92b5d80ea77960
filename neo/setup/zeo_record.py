"""What `neoctl replace-zeo` remembers from one run to the next."""
import json
from dataclasses import asdict, dataclass
from pathlib import Path
from typing import NamedTuple

from ..configuration.conf_syntax import UsageError
from . import old_database
from .paths import ETC
from .system import read_json, write_file

DIRECTORY = Path(ETC, 'replace-zeo')
NAME = 'copy.json'
SITE = 'site.json'


@dataclass
class Record:
    keep_history: str | None = None     # a period that was given, and is yet to be set
    has_periods: str | None = None      # the id of the cluster that has got its periods
    # Both sides after the final, verified copy: the options `-s PATH …` of neomigrate, the size and
    # time of that file, and the cluster's id and last tid.
    copied: list[object] | None = None

    def save(self, directory: Path) -> None:
        write_file(str(directory / NAME), json.dumps(asdict(self)).encode(), 0o600)

    def start_watch(self, volume: Path) -> str | None:
        """Let the admin node watch the file of the final copy, if any.  Return its path."""
        if self.copied is None:
            return None
        _, path, *_, size, _, _, last_tid = map(str, self.copied)
        database = old_database.OldDatabase(path, int(size), int(last_tid, 16))
        write_file(str(volume / old_database.NAME), json.dumps(database._asdict()).encode(), 0o644)
        return path


def read(directory: Path) -> Record:
    path = directory / NAME
    try:
        return Record(**json.loads(path.read_bytes()))
    except FileNotFoundError:
        return Record()
    except (TypeError, ValueError):
        raise UsageError('%s is damaged: remove it, and repeat this command with --keep-history'
                         % path)


class HeldSite(NamedTuple):
    """The site that the cluster was created for."""
    directory: str
    data_fs: str

    def save(self, records: Path) -> None:
        write_file(str(records / SITE), json.dumps(self._asdict()).encode(), 0o600)


def held_site(records: Path) -> HeldSite | None:
    fields = read_json(str(records / SITE))
    return HeldSite(**fields) if fields else None
