"""Several sites in one cluster, mounted into a main database that requests only read."""
from functools import partial
from typing import Any

import ZODB
from persistent.mapping import PersistentMapping
from ZODB.Connection import Connection

from ..settings import Settings
from .application import Application
from .one_page import PAUSE
from .publisher import edit, lost_edits, publish

EDITORS = {'busy site': 6, 'quiet site': 2, 'other quiet site': 1}


class Sites(Application):
    """The sites are divided among `databases` clients of the cluster."""

    def __init__(self, settings: Settings, databases: int) -> None:
        super().__init__(settings)
        self._databases = databases

    def fill(self, root: Any) -> None:
        for site in EDITORS:
            root[site] = PersistentMapping()

    def prepare(self) -> None:
        main = ZODB.DB('Data.fs', pool_size=sum(EDITORS.values()))
        names = ['sites%d' % number for number in range(self._databases)]
        for name in names:
            self.open_database(database_name=name, databases=main.databases)
        with main.transaction() as connection:
            for number, site in enumerate(EDITORS):
                connection.root()[site] = names[number % len(names)]
        for site, count in EDITORS.items():
            self.add_users(site, count, partial(publish, main, partial(self._view, site)), PAUSE)

    def _view(self, site: str, connection: Connection) -> None:
        mounted = connection.get_connection(connection.root()[site])
        edit(mounted.root()[site], site)

    def violation(self, root: Any, kind: str, successes: int) -> str:
        return lost_edits([root[kind]], kind, successes)
