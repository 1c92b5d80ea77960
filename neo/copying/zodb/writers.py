"""Whether the backends of a Zope file can still commit to their RelStorage
(docs/design/migration.md, "A site in containers")."""
import os
import time
from contextlib import closing
from typing import NamedTuple

from ZODB.interfaces import IStorage

from ...client.environment import RELSTORAGE_READ_ONLY
from ...cluster.formatting import duration
from .guards import OWN_SESSIONS, is_true
from .sql_readers import unwrapped
from .uris import BackendSettings

# A process keeps the connection of its first commit.  A read-only one has none.
WRITING = 'RS: Store'
RELSTORAGE = 'RS: '             # how it begins the names of its sessions
# A DSN can replace RelStorage's names, so any session of the site's role may be a backend's.
SESSIONS = """SELECT pid, application_name, host(client_addr),
        CAST(EXTRACT(EPOCH FROM now() - state_change) AS INTEGER),
        CAST(EXTRACT(EPOCH FROM now() - backend_start) AS FLOAT)
    FROM pg_stat_activity
    WHERE datname = current_database() AND pid <> pg_backend_pid()
        AND (usename = session_user OR left(application_name, 4) = 'RS: ')
    ORDER BY state_change, pid"""
LISTED = 10                     # sessions
NOT_CHECKED = ('not checked: whether other backends or jobs can still write to RelStorage, which'
               ' its database does not show. Switch only if all of them are read-only or stopped')


class Session(NamedTuple):
    """PostgreSQL hides the `address` and the `idle` seconds of other roles."""
    pid: int
    name: str
    address: str | None
    idle: int | None
    age: float | None = None

    def __str__(self) -> str:
        text = 'session %d' % self.pid
        if self.name and not self.name.startswith(RELSTORAGE):
            text += ' (%s)' % self.name
        if self.address is not None:
            text += ' from ' + self.address
        if self.idle is not None:
            text += ', last used %s ago' % duration(max(0, self.idle))
        return text


def other_sessions(storage: IStorage) -> list[Session]:
    """Return those in PostgreSQL that may be the site's, beginning with the longest unused."""
    base, _ = unwrapped(storage)
    # PostgreSQL keeps its list of sessions for as long as the storage's own snapshot.
    connection, cursor = base._adapter.connmanager.open_for_load()
    with closing(connection):
        cursor.execute(SESSIONS)
        sessions = [Session(*row) for row in cursor.fetchall()]
    return [session for session in sessions if session.name != OWN_SESSIONS]


def relstorage_writers(backend: BackendSettings, sessions: list[Session] | None) -> str:
    """Return who can still commit, and what to do about it, or ''.  `sessions` is None unless the
    database is PostgreSQL."""
    if backend.is_read_only:
        return '' if sessions is None else _other_writers(sessions)
    variable = os.environ.get(RELSTORAGE_READ_ONLY)
    if backend.names_variable and not is_true(variable):
        return ('this backend can still write to RelStorage. Deploy all backends with %s=on'
                % RELSTORAGE_READ_ONLY)
    text = ('this backend can still write to RelStorage, because %s ignores %s. Put the line'
            ' `read-only $(%s)` into its <relstorage> section, in place of any other `read-only`,'
            ' and restart all backends with %s=on'
            % (backend.path, *[RELSTORAGE_READ_ONLY] * 3))
    if variable:
        return text
    if sessions is None:
        return text + '. If all of them are stopped, `read-only true` is enough'
    # The site does not use the variable, and moves while Zope is stopped.
    if not backend.renames_sessions:    # the others belong to a pooler, a monitor or a person
        sessions = [session for session in sessions if session.name.startswith(RELSTORAGE)]
    if not sessions:
        return ''
    return '%s, or stop them all. PostgreSQL has %s' % (text, _listed(sessions))


def may_have_older_file(backend: BackendSettings, sessions: list[Session]) -> bool:
    """Return whether a session began before the file's last change, which its process may lack."""
    changed = time.time() - os.stat(backend.path).st_mtime
    return any(session.age is not None and session.age > changed for session in sessions)


def _other_writers(sessions: list[Session]) -> str:
    writers = [session for session in sessions if session.name == WRITING]
    if not writers:
        return ''
    return ('another backend or job can still write to PostgreSQL. Wait until all backends run with'
            ' %s=on, and stop the jobs. The writers are %s'
            % (RELSTORAGE_READ_ONLY, _listed(writers)))


def _listed(sessions: list[Session]) -> str:
    names = [str(session) for session in sessions[:LISTED]]
    if len(sessions) > LISTED:
        names.append('and %d more' % (len(sessions) - LISTED))
    return ('%s. The session of a stopped container can stay for hours. Only if its container is'
            ' gone, end a session in psql, as in `SELECT pg_terminate_backend(%d);`'
            % ('; '.join(names), sessions[0].pid))
