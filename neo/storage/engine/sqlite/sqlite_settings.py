"""The path and the settings that `--database` gives for SQLite."""
import os
from urllib.parse import parse_qsl, unquote, urlsplit

from ....protocol.limits import KiB
from ..interface import EngineError

# SQLite's unit: pages, or KiB if negative.
CACHE_SIZE = -64 * KiB
# OFF is not among the journal modes: close and errors need to roll back.
SETTINGS: dict[str, tuple[str, ...] | None] = dict(
    synchronous=('OFF', 'NORMAL', 'FULL', 'EXTRA'),
    journal_mode=('WAL', 'DELETE', 'TRUNCATE', 'PERSIST', 'MEMORY'),
    cache_size=None,                # an integer
)
# With a log EXTRA is FULL; without one, the end of a commit is the removal of a file.
DEFAULTS = dict(synchronous='EXTRA', journal_mode='WAL', cache_size=str(CACHE_SIZE))


def parse(database: str) -> tuple[str, dict[str, str]]:
    """Return the absolute path and the settings of a path or a `file:` URI."""
    settings = dict(DEFAULTS)
    path = database
    if database.startswith('file:'):
        uri = urlsplit(database)
        if uri.netloc not in ('', 'localhost') or uri.fragment:
            raise EngineError('%r: expected file:PATH?KEY=VALUE&…' % database)
        path = unquote(uri.path)
        for key, value in parse_qsl(uri.query, keep_blank_values=True):
            settings[key] = _setting(database, key, value)
    if not path or '\0' in path or path.endswith('/') or os.path.isdir(path):
        raise EngineError('%r is not the path of a file' % database)
    return os.path.realpath(path), settings


def _setting(database: str, key: str, value: str) -> str:
    if key not in SETTINGS:
        raise EngineError('%r: unknown key %r; valid keys are %s'
                          % (database, key, ', '.join(sorted(SETTINGS))))
    allowed = SETTINGS[key]
    if allowed is None:
        digits = value.removeprefix('-')
        if not (digits.isascii() and digits.isdigit() and len(digits) < 10):
            raise EngineError('%r: %s must be an integer, not %r' % (database, key, value))
        return value
    if value.upper() not in allowed:
        raise EngineError('%r: %s must be one of %s, not %r'
                          % (database, key, ', '.join(allowed), value))
    return value.upper()
