"""Editors of one page, of whom some cannot reserve it.  Those must not starve behind the others."""
import threading
from functools import partial
from random import Random
from typing import Any

import ZODB
from persistent.mapping import PersistentMapping
from ZODB.Connection import Connection

from ..settings import Settings
from .application import Application
from .publisher import edit, loop_with_abort, lost_edits, publish
from .storages import mount_sessions

PAUSE = 0.25        # seconds; with six editors, many requests then lose twice


class OnePage(Application):

    def fill(self, root: Any) -> None:
        root['page'] = PersistentMapping()

    def add_editors(self, db: ZODB.DB, kind: str, count: int) -> None:
        def view(connection: Connection) -> None:
            edit(connection.root()['page'], kind)
        self.add_users(kind, count, partial(publish, db, view), PAUSE)

    def violation(self, root: Any, kind: str, successes: int) -> str:
        return lost_edits([root['page']], kind, successes)


class Editors(OnePage):

    def __init__(self, settings: Settings, kind: str, threads: int) -> None:
        super().__init__(settings)
        self._kind = kind
        self._threads = threads

    def prepare(self) -> None:
        self.add_editors(self.open_database(), self._kind, self._threads)


class Sessions(OnePage):
    KIND = 'edit with a session'

    def prepare(self) -> None:
        # A pooled connection keeps its mounted databases open.  So that the plain edits never have
        # the sessions open, they go to another client.
        without_sessions = self.open_database()
        with_sessions = self.open_database()
        mount_sessions(without_sessions)
        mount_sessions(with_sessions)
        self.add_editors(without_sessions, 'edit', 4)
        self.add_users(self.KIND, 2, partial(publish, with_sessions, self._view), PAUSE)

    def _view(self, connection: Connection) -> None:
        edit(connection.get_connection('sessions').root(), self.KIND, seconds=0)
        edit(connection.root()['page'], self.KIND)


class SharedSessions(Sessions):
    """All edits go to one client, so the plain ones have the sessions' database open too."""

    def prepare(self) -> None:
        db = self.open_database()
        mount_sessions(db)
        self.add_users('edit', 4, partial(publish, db, self._plain_view), PAUSE)
        self.add_users(self.KIND, 2, partial(publish, db, self._view), PAUSE)

    def _plain_view(self, connection: Connection) -> None:
        connection.get_connection('sessions')
        edit(connection.root()['page'], 'edit')


class AbortLoop(OnePage):
    KIND = 'edit without begin()'

    def prepare(self) -> None:
        self._db = self.open_database()
        self._thread = threading.local()
        self.add_editors(self.open_database(), 'edit', 4)
        self.add_users(self.KIND, 2, self._request, PAUSE)

    def _request(self, random: Random) -> None:
        if not hasattr(self._thread, 'connection'):
            self._thread.connection = self._db.open()
        loop_with_abort(self._thread.connection, self._view, random)

    def _view(self, connection: Connection) -> None:
        edit(connection.root()['page'], self.KIND)
