"""A job indexes a page's title again, in a catalog that is in another database.

Its retry begins while an editor's commit to both databases is in its vote.  If the job then sees
the page before that commit and the catalog after it, it writes an old title over the new entry,
without a conflict.
"""
import threading
import time
from collections.abc import Callable
from concurrent.futures import Future
from functools import partial
from random import Random
from typing import Any

import transaction
import ZODB
from persistent.mapping import PersistentMapping
from ZODB.Connection import Connection
from ZODB.POSException import ConflictError

from ..settings import Settings
from .publisher import ATTEMPTS, edit
from .staging import LOSSES, Actor, Staged, after_losses
from .storages import open_storage

VOTE_SECONDS = 0.3
VOTE_TIMEOUT = 60.0


class SlowVote:
    """A data manager that votes last, and takes its time, as a search server does."""

    def __init__(self) -> None:
        self.has_begun = threading.Event()

    def sortKey(self) -> str:
        return '~'

    def tpc_vote(self, transaction: object) -> None:
        self.has_begun.set()
        time.sleep(VOTE_SECONDS)

    def _ignore(self, transaction: object) -> None:
        pass

    abort = tpc_begin = commit = tpc_finish = tpc_abort = _ignore


class Stage:

    def __init__(self, application: 'MountedCatalog', losses: int) -> None:
        self.stale_rounds = 0
        self._application = application
        self._losses = losses
        self._jobs = application.open_database()
        self._editor = Actor(application, application.open_database())
        self._job_kind = after_losses('reindex', losses)
        self._edit_kind = after_losses('edit', losses)

    def play(self, random: Random) -> None:
        connection = self._jobs.open()
        self._application.measure(self._job_kind, partial(self._reindex, connection))
        transaction.begin()
        if self._entry(connection)['title'] != self._page(connection)['title']:
            self.stale_rounds += 1
        transaction.abort()
        connection.close()

    def _reindex(self, connection: Connection) -> None:
        slow_edit = None
        for attempt in range(1, ATTEMPTS + 1):
            transaction.begin()
            entry = self._entry(connection)
            entry['title'] = self._page(connection)['title']
            edit(entry, self._job_kind)
            if attempt <= self._losses:
                self._editor.request(self._edit_kind, self._retitle)
            try:
                transaction.commit()
                return
            except ConflictError:
                transaction.abort()
                if attempt == ATTEMPTS:
                    raise
            finally:
                # With any storage, a transaction that begins between the editor's two `tpc_finish`
                # sees half of the commit.  That race is not the subject here.
                if slow_edit:
                    slow_edit.result()
            if attempt == self._losses:
                slow_edit = self._start_slow_edit()

    def _start_slow_edit(self) -> Future[None]:
        vote = SlowVote()

        def view(connection: Connection) -> None:
            self._retitle(connection)
            transaction.get().join(vote)

        request = self._editor.start(self._edit_kind, view)
        vote.has_begun.wait(VOTE_TIMEOUT)
        return request

    def _retitle(self, connection: Connection) -> None:
        page = self._page(connection)
        entry = self._entry(connection)
        page['title'] += 1
        entry['title'] = page['title']
        edit(entry, self._edit_kind)

    def _page(self, connection: Connection) -> Any:
        return connection.root()[self._losses]

    def _entry(self, connection: Connection) -> Any:
        return connection.get_connection('catalog').root()[self._losses]


class MountedCatalog(Staged):

    def __init__(self, settings: Settings, catalog_sorts_first: bool) -> None:
        super().__init__(settings)
        self._catalog_sorts_first = catalog_sorts_first

    def open_database(self, **options: Any) -> ZODB.DB:
        storages = [open_storage(self.settings, address) for address in self.settings.addresses]
        storages.sort(key=lambda storage: storage.sortKey(), reverse=self._catalog_sorts_first)
        main = ZODB.DB(storages[0])
        ZODB.DB(storages[1], database_name='catalog', databases=main.databases)
        return main

    def fill(self, root: Any) -> None:
        catalog = root._p_jar.get_connection('catalog').root()
        catalog.clear()
        for losses in LOSSES:
            root[losses] = PersistentMapping(title=0)
            catalog[losses] = PersistentMapping(title=0)

    def prepare(self) -> None:
        self._stages = {losses: Stage(self, losses) for losses in LOSSES}
        super().prepare()

    def stage(self, losses: int) -> Callable[[Random], None]:
        return self._stages[losses].play

    def violation(self, root: Any, kind: str, successes: int) -> str:
        for losses, stage in self._stages.items():
            if kind == after_losses('reindex', losses) and stage.stale_rounds:
                return '%d of %d jobs left an old title in the catalog' % (
                    stage.stale_rounds, successes)
        catalog = root._p_jar.get_connection('catalog').root()
        return super().violation(catalog, kind, successes)
