"""A job that rewrites many pages in one transaction, beside editors of single pages."""
from functools import partial
from random import Random
from typing import Any

import ZODB
from persistent.mapping import PersistentMapping
from ZODB.Connection import Connection

from .application import Application
from .publisher import WORK, edit, lost_edits, publish

PAGES = 100
PAGES_PER_REQUEST = {'edit': 1, 'batch': 25}
SECONDS_PER_PAGE = {'edit': WORK, 'batch': 0.02}


class Batch(Application):

    def fill(self, root: Any) -> None:
        root['pages'] = [PersistentMapping() for _ in range(PAGES)]

    def prepare(self) -> None:
        self.add_users('edit', 6, partial(self._request, self.open_database(), 'edit'), pause=0.5)
        self.add_users('batch', 1, partial(self._request, self.open_database(), 'batch'), pause=0.1)

    def _request(self, db: ZODB.DB, kind: str, random: Random) -> None:
        numbers = random.sample(range(PAGES), PAGES_PER_REQUEST[kind])

        def view(connection: Connection) -> None:
            pages = connection.root()['pages']
            for number in numbers:
                edit(pages[number], kind, SECONDS_PER_PAGE[kind])

        publish(db, view, random)

    def violation(self, root: Any, kind: str, successes: int) -> str:
        return lost_edits(root['pages'], kind, successes * PAGES_PER_REQUEST[kind])
