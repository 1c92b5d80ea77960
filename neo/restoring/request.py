"""What the operator asks of a restore, whichever program has read it."""
from dataclasses import dataclass

from ..backup.location import Location
from ..copying.plan import Plan as Options
from .resolve import Request


@dataclass(frozen=True)
class RestoreRequest:
    wanted: Request = Request()
    options: Options = Options()
    lost_stores: tuple[tuple[str, str], ...] = ()   # buckets and prefixes that it may do without

    # Only `neoctl restore` sets these.
    at_text: str | None = None  # --at as it was typed, for the commands that advice names
    source: Location | None = None      # the backup to read, instead of the site's latest one
    wait: float = 0             # seconds, for the applications to stop
    is_preview: bool = False
