"""What `neoctl replace-zeo` remembers from one run to the next."""
import json
from dataclasses import asdict, dataclass
from pathlib import Path

from ..configuration.conf_syntax import UsageError
from .changes import write_file

NAME = 'replace-zeo.json'


@dataclass
class Record:
    keep_history: str | None = None     # a period that was given, and is yet to be set
    has_periods: str | None = None      # the id of the cluster that has got its periods
    copied: list[object] | None = None  # the state of both sides after the final, verified copy

    def save(self, directory: Path) -> None:
        write_file(str(directory / NAME), json.dumps(asdict(self)).encode(), 0o600)


def read(directory: Path) -> Record:
    path = directory / NAME
    try:
        return Record(**json.loads(path.read_bytes()))
    except FileNotFoundError:
        return Record()
    except (TypeError, ValueError):
        raise UsageError('%s is damaged: remove it, and repeat this command with --keep-history'
                         % path)
