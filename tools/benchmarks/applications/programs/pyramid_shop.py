"""A Pyramid shop that commits to MariaDB and to ZODB, in two phases.

An order locks an SQL row until its commit ends.  If that commit waits for a retry that needs the
same row, neither database sees the deadlock.
"""
import time
from random import Random
from typing import Any

import zope.sqlalchemy
from persistent.list import PersistentList
from pyramid_zodbconn import get_connection
from sqlalchemy import create_engine, text
from sqlalchemy.orm import sessionmaker

from ..settings import Settings
from .application import Application, compare_counts
from .pyramid_server import PyramidServer

CUSTOMERS = 6
ITEMS = 3
WORK = 0.03     # seconds


class PyramidShop(Application):

    def __init__(self, settings: Settings) -> None:
        super().__init__(settings)
        self._engine = create_engine(settings.sql_url, pool_size=CUSTOMERS)
        self._sessions = sessionmaker(self._engine, twophase=True)

    def fill(self, root: Any) -> None:
        root['orders'] = PersistentList()
        with self._engine.begin() as sql:
            sql.execute(text('CREATE TABLE stock (item INT PRIMARY KEY, sold INT)'))
            for item in range(ITEMS):
                sql.execute(text('INSERT INTO stock VALUES (:item, 0)'), {'item': item})

    def prepare(self) -> None:
        self._server = PyramidServer(self.settings, self._view, threads=CUSTOMERS)
        self.add_users('order', CUSTOMERS, self._request, pause=0.4)

    def _request(self, random: Random) -> None:
        self._server.post(item=random.randrange(ITEMS))

    def _view(self, request: Any) -> None:
        item = int(request.params['item'])
        root = get_connection(request).root()
        sql = self._sessions()
        zope.sqlalchemy.register(sql, 'changed', request.tm)
        sql.execute(text('UPDATE stock SET sold = sold + 1 WHERE item = :item'), {'item': item})
        root['orders'].append(item)
        time.sleep(WORK)

    def violation(self, root: Any, kind: str, successes: int) -> str:
        with self._engine.begin() as sql:
            sold = sql.execute(text('SELECT SUM(sold) FROM stock')).scalar_one()
        return (compare_counts('orders', len(root['orders']), successes)
                or compare_counts('sold items', int(sold), successes))
