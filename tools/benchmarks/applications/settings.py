"""What tools/bench passes to the process of an application."""
import json
import os
from dataclasses import asdict, dataclass
from typing import Any

VARIABLE = 'NEO_BENCH_SETTINGS'


@dataclass(frozen=True)
class Settings:
    application: str            # MODULE:CLASS in the package `programs`
    arguments: dict[str, Any]   # for that class
    tree: str                   # from which `neo` must be imported
    uses_zeo: bool
    addresses: list[str]        # of the clusters or ZEO servers
    sql_url: str                # of an empty SQL database, if the application needs one
    seconds: float
    seed: int

    def as_environment(self) -> dict[str, str]:
        return {VARIABLE: json.dumps(asdict(self))}

    @classmethod
    def from_environment(cls) -> 'Settings':
        return cls(**json.loads(os.environ[VARIABLE]))
