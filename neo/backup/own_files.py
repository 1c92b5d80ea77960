"""Which names at the top of a backup are its own.  An operator may keep other files there."""
import re

from .medium import leases
from .medium.interface import UNFINISHED
from .retention import clock
from .saving.pinning import CHOICE
from .store import catalog, decisions, idle_periods, timeline_record
from .store.contents import BLOBS
from .store.directory import CLAIM, SETTINGS
from .store.file_format import EXTENT, NAME
from .verifying.referenced import MARK, PIN

# A copy from a bucket has its catalog, leases and claim too.
FIXED = {BLOBS, catalog.FOLDER, leases.FOLDER.rstrip('/'), SETTINGS, CHOICE, clock.RECORD,
         idle_periods.NAME, timeline_record.NAME}
PATTERNS = (NAME, EXTENT, decisions.PATTERN,
            re.compile(re.escape(UNFINISHED) + '.+'),
            re.compile('[0-9a-f]{32}' + re.escape(CLAIM)),
            re.compile('backup-[0-9a-f]+' + re.escape(PIN)),
            re.compile(MARK + '[0-9a-f]+'),
            re.compile(r'uncompared-\d+'))


def is_own(name: str) -> bool:
    """The lock is not among them: it belongs to the place, whichever backup is there."""
    return name in FIXED or any(pattern.fullmatch(name) for pattern in PATTERNS)
