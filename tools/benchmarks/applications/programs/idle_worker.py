"""A worker whose loop with `abort()` has succeeded calls `sync()`, and waits for its next job.

That `sync()` is no retry, so an editor of the same page must not wait for the worker.
"""
from collections.abc import Callable
from functools import partial
from itertools import count
from random import Random

from ZODB.Connection import Connection

from .publisher import edit, loop_with_abort
from .staging import Actor, Staged, after_losses


class Stage:

    def __init__(self, application: Staged, losses: int) -> None:
        self._application = application
        self._losses = losses
        self._db = application.open_database()
        self._editor = Actor(application, application.open_database())

    def play(self, random: Random) -> None:
        job = after_losses('job', self._losses)
        attempts = count(1)

        def work(connection: Connection) -> None:
            self._edit(job, connection)
            if next(attempts) <= self._losses:
                self._let_editor_edit('edit during job')

        connection = self._db.open()
        self._application.measure(job, partial(loop_with_abort, connection, work, random))
        connection.sync()
        self._let_editor_edit('edit while idle')
        connection.transaction_manager.abort()
        connection.close()

    def _let_editor_edit(self, request: str) -> None:
        kind = after_losses(request, self._losses)
        self._editor.request(kind, partial(self._edit, kind))

    def _edit(self, kind: str, connection: Connection) -> None:
        edit(connection.root()[self._losses], kind)


class IdleWorker(Staged):

    def stage(self, losses: int) -> Callable[[Random], None]:
        return Stage(self, losses).play
