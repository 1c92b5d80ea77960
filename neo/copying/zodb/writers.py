"""Whether the backends of Plone's image can still commit to their RelStorage."""
import os
from contextlib import closing

from ZODB.interfaces import IStorage

from ...client.environment import RELSTORAGE_READ_ONLY
from .guards import is_true
from .sql_readers import unwrapped

# A process keeps the connection of its first commit.  A read-only one has none.
STORE_CONNECTIONS = """SELECT COUNT(*) FROM pg_stat_activity
    WHERE datname = current_database() AND application_name = 'RS: Store'"""


def relstorage_writers(storage: IStorage, kinds: frozenset[str]) -> str:
    """Return who can still commit, and what to do about it, or ''."""
    if not is_true(os.environ.get(RELSTORAGE_READ_ONLY)):
        return ('this backend can still write to RelStorage. Deploy all backends with %s=on'
                % RELSTORAGE_READ_ONLY)
    if 'postgresql' in kinds and _count_store_connections(storage):
        return ('another backend or job can still write to PostgreSQL. Wait until all backends run'
                ' with %s=on, and stop the jobs' % RELSTORAGE_READ_ONLY)
    return ''


def _count_store_connections(storage: IStorage) -> int:
    base, _ = unwrapped(storage)
    # PostgreSQL keeps its list of sessions for as long as the storage's own snapshot.
    connection, cursor = base._adapter.connmanager.open_for_load()
    with closing(connection):
        cursor.execute(STORE_CONNECTIONS)
        return int(cursor.fetchone()[0])
