"""A small site with folders, an index, and objects that can be lost."""
import json
import sqlite3
from contextlib import closing
from subprocess import CompletedProcess
from typing import Any

import ZODB
from BTrees.IOBTree import IOBTree
from BTrees.OOBTree import OOBTree
from persistent import Persistent
from ZODB.Connection import TransactionMetaData
from ZODB.utils import load_current, u64

from ..commands import run_command


class Page(Persistent):

    def __init__(self, **attributes: Any) -> None:
        self.__dict__.update(attributes)


class Folder(Page):
    """Like Plone's, but its items also store their parent, as in other applications."""

    def __init__(self) -> None:
        self._tree = OOBTree()

    def add(self, name: str, item: Any) -> Any:
        self._tree[name] = item
        item.id, item.__parent__ = name, self
        return item


PAGE, FOLDER = __name__ + '.Page', __name__ + '.Folder'


def oid_of(stored: Any) -> str:
    return '0x%016x' % u64(stored._p_oid)


class Site:

    def __init__(self, cluster: Any, storage: Any = None) -> None:
        self.cluster = cluster
        if storage is None:             # it must see what other clients have just repaired
            storage = cluster.client()
        self.db = ZODB.DB(storage)
        self.connection = self.db.open()
        self.root = self.connection.root()

    def close(self) -> None:
        self.connection.transaction_manager.abort()
        self.db.close()

    def commit(self, user: str = '', description: str = '') -> str:
        transaction = self.connection.transaction_manager.get()
        transaction.user, transaction.description = user, description
        transaction.commit()
        return '0x%016x' % u64(self.db.lastTransaction())

    def fill(self) -> Any:
        """Return the page site/a/b/item077, to which the registry is the shorter way."""
        site = self.root['site'] = Folder()
        folder = site.add('a', Folder()).add('b', Folder())
        pages = [folder.add('item%03d' % number, Page(body=Page())) for number in range(100)]
        site._components = IOBTree({1: pages[77]})
        self.commit()
        return pages[77]

    def lose(self, stored: Any) -> str:
        """Delete an object although it is referred to, as a wrong garbage collection does."""
        storage, transaction = self.db.storage, TransactionMetaData('gc', 'collect')
        storage.tpc_begin(transaction)
        storage.deleteObject(stored._p_oid, load_current(storage, stored._p_oid)[1], transaction)
        storage.tpc_vote(transaction)
        storage.tpc_finish(transaction)
        return oid_of(stored)

    def sql(self, statement: str, storages: Any = None) -> None:
        """Change the databases of the storages, while they are stopped."""
        daemons = self.cluster.storages
        for daemon in daemons:
            daemon.terminate()
        for number, daemon in enumerate(daemons, 1):
            daemon.wait()
            if storages is None or number in storages:
                with closing(sqlite3.connect(self.cluster.database(number))) as database, database:
                    database.execute(statement)
        self.cluster.start()
        self.cluster.wait_running()

    def ctl(self, *words: object) -> CompletedProcess[str]:
        return run_command('neoctl', '-a', self.cluster.admin_port, *words)

    def ask(self, *words: object, status: int = 0) -> Any:
        done = self.ctl(*words, '--json')
        assert done.returncode == status, done.stderr
        return json.loads(done.stdout)
