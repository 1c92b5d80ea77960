"""A visitor writes only to a session, in a storage that has one commit lock.

An editor with a session takes that lock before voting in the main database.  If that vote waits for
the retry of a long job, the visitor waits too.
"""
import time
from collections.abc import Callable
from concurrent.futures import Future
from functools import partial
from itertools import count
from random import Random
from typing import Any

import ZODB
from persistent.mapping import PersistentMapping
from ZODB.Connection import Connection

from .publisher import WORK, edit, lost_edits, publish
from .staging import LOSSES, Actor, Staged, after_losses
from .storages import mount_sessions

LONG_ATTEMPT = 0.8      # seconds
EDITOR_HEAD_START = 3 * WORK


class Stage:

    def __init__(self, application: Staged, losses: int) -> None:
        self._application = application
        self._losses = losses
        self._jobs = application.open_database()
        site = application.open_database()
        mount_sessions(site)
        self.sessions: ZODB.DB = site.databases['sessions']
        with self.sessions.transaction() as connection:
            connection.root()['editor'] = PersistentMapping()
            connection.root()['visitor'] = PersistentMapping()
        self._editor = Actor(application, site)
        self._visitor = Actor(application, site)

    def play(self, random: Random) -> None:
        job = after_losses('job', self._losses)
        attempts = count(1)
        started: list[Future[None]] = []

        def work(connection: Connection) -> None:
            edit(connection.root()[self._losses], job)
            attempt = next(attempts)
            if attempt <= self._losses:
                self._start_edit().result()
            elif attempt == self._losses + 1:
                started.append(self._start_edit())
                time.sleep(EDITOR_HEAD_START)
                started.append(self._start_visit())
                time.sleep(LONG_ATTEMPT)

        self._application.measure(job, partial(publish, self._jobs, work, random))
        for request in started:
            request.result()

    def _start_edit(self) -> Future[None]:
        kind = after_losses('edit with a session', self._losses)

        def view(connection: Connection) -> None:
            edit(connection.get_connection('sessions').root()['editor'], kind, seconds=0)
            edit(connection.root()[self._losses], kind)

        return self._editor.start(kind, view)

    def _start_visit(self) -> Future[None]:
        kind = after_losses('visit', self._losses)

        def view(connection: Connection) -> None:
            edit(connection.get_connection('sessions').root()['visitor'], kind, seconds=0)

        return self._visitor.start(kind, view)


class Visitor(Staged):

    def prepare(self) -> None:
        self._stages = {losses: Stage(self, losses) for losses in LOSSES}
        super().prepare()

    def stage(self, losses: int) -> Callable[[Random], None]:
        return self._stages[losses].play

    def violation(self, root: Any, kind: str, successes: int) -> str:
        for losses, stage in self._stages.items():
            if kind == after_losses('visit', losses):
                with stage.sessions.transaction() as connection:
                    return lost_edits([connection.root()['visitor']], kind, successes)
        return super().violation(root, kind, successes)
