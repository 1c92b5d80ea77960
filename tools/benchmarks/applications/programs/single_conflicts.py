"""Applications in which one conflict is followed by no contested retry.  A reservation after that
conflict would only make others wait."""
import os
import time
from concurrent.futures import ThreadPoolExecutor
from contextlib import suppress
from functools import partial
from itertools import count
from random import Random
from typing import Any

import transaction
from BTrees.IIBTree import IIBTree
from persistent.list import PersistentList
from persistent.mapping import PersistentMapping
from ZODB.Connection import Connection
from ZODB.POSException import ConflictError

from .application import Application, compare_counts
from .publisher import edit, lost_edits, publish


class Thumbnails(Application):
    """Visitors open a new page at once.  One stores its thumbnail, and the retries only read."""

    VISITORS = 8
    PAGES = 200             # more than a turn needs
    RENDERING = 0.8         # seconds

    def fill(self, root: Any) -> None:
        root['pages'] = [PersistentMapping() for _ in range(self.PAGES)]

    def prepare(self) -> None:
        self._db = self.open_database()
        self._numbers = count()
        self.add_script('visitors', self._visit_together, pause=0.05)

    def _visit_together(self, random: Random) -> None:
        view = partial(self._show, next(self._numbers))
        with ThreadPoolExecutor(self.VISITORS) as threads:
            visits = [threads.submit(self.measure, 'page', partial(publish, self._db, view, random))
                      for _ in range(self.VISITORS)]
        for visit in visits:
            visit.result()

    def _show(self, number: int, connection: Connection) -> None:
        page = connection.root()['pages'][number]
        if 'thumbnail' not in page:
            page['thumbnail'] = os.urandom(100)
        time.sleep(self.RENDERING)

    def violation(self, root: Any, kind: str, successes: int) -> str:
        thumbnails = sum('thumbnail' in page for page in root['pages'])
        return compare_counts('thumbnails', thumbnails, next(self._numbers))


class IgnoredConflict(Application):
    """A visit counts itself in a page, ignores a conflict, and goes on with other work.  Editors
    of that page must not wait for that work."""

    def fill(self, root: Any) -> None:
        root['page'] = PersistentMapping()

    def prepare(self) -> None:
        db = self.open_database()
        self.add_users('visit', 4, partial(publish, db, self._visit), pause=0.05)
        self.add_users('edit', 2, partial(publish, db, self._edit), pause=0.1)

    def _visit(self, connection: Connection) -> None:
        with suppress(ConflictError):
            edit(connection.root()['page'], 'visit')
            transaction.commit()
        transaction.begin()
        time.sleep(0.5)

    def _edit(self, connection: Connection) -> None:
        edit(connection.root()['page'], 'edit', seconds=0.005)

    def violation(self, root: Any, kind: str, successes: int) -> str:
        return '' if kind == 'visit' else lost_edits([root['page']], kind, successes)


class ChanceEdit(Application):
    """One edit of a page and its history makes a job repeat its work.  The editors of other pages
    share only a catalog with the job, in which their changes merge."""

    OLD_PAGES = range(20)
    NEW_PAGES = range(20, 23)
    JOB_SECONDS = 4.0

    def fill(self, root: Any) -> None:
        numbers = [*self.OLD_PAGES, *self.NEW_PAGES]
        root['pages'] = [PersistentMapping(history=PersistentList()) for _ in numbers]
        root['catalog'] = IIBTree(dict.fromkeys(numbers, 0))

    def prepare(self) -> None:
        self._site = self.open_database()
        self._cron = self.open_database()
        self.add_users('job', 1, self._run_job, pause=0.2)
        for number in self.NEW_PAGES:
            view = partial(self._save_and_index, 'edit', number)
            self.add_users('edit', 1, partial(publish, self._site, view), pause=0.3)

    def _run_job(self, random: Random) -> None:
        attempts = count(1)

        def job(connection: Connection) -> None:
            for number in self.OLD_PAGES:
                self._save_and_index('job', number, connection)
            if next(attempts) == 1:
                self._edit_by_chance(random)
            time.sleep(self.JOB_SECONDS)

        publish(self._cron, job, random)

    def _edit_by_chance(self, random: Random) -> None:
        view = partial(self._save, 'chance edit', self.OLD_PAGES[0])
        with ThreadPoolExecutor(1) as thread:
            thread.submit(publish, self._site, view, random).result()

    def _save(self, kind: str, number: int, connection: Connection) -> None:
        page = connection.root()['pages'][number]
        edit(page, kind, seconds=0)
        page['history'].append(kind)

    def _save_and_index(self, kind: str, number: int, connection: Connection) -> None:
        self._save(kind, number, connection)
        connection.root()['catalog'][number] += 1

    def violation(self, root: Any, kind: str, successes: int) -> str:
        edits = len(self.OLD_PAGES) * successes if kind == 'job' else successes
        return lost_edits(root['pages'], kind, edits)
