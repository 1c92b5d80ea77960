import pytest

from neo.simulation.engine.memory import MemoryEngine
from neo.storage.engine.mysql.mysql import MysqlEngine
from neo.storage.engine.sqlite.sqlite import SqliteEngine
from neo.tests.servers.mariadb import ROCKSDB


class Database:
    """One database, whatever the engine is: `engine` is what is open now."""

    def __init__(self, open_it, reopen, release=lambda: None):
        self.engine = open_it()
        self._reopen = reopen
        self._release = release

    def reopen(self):
        """As after a crash: what was not committed is lost."""
        self.engine = self._reopen(self.engine)
        return self.engine

    def close(self):
        self.engine.close()
        self._release()


def memory_database(folder, server):
    return Database(MemoryEngine, lambda engine: engine.reopened())


def sqlite_database(folder, server):
    path = str(folder / 'engine.sqlite')

    def reopen(engine):
        engine.close()
        return SqliteEngine(path)
    return Database(lambda: SqliteEngine(path), reopen)


def mysql_database(folder, server, engine=None, options=()):
    mariadb = server(*options)
    database = mariadb.database()

    def reopen(engine):
        engine.close()
        return MysqlEngine(database)
    return Database(lambda: MysqlEngine(database, engine), reopen, lambda: mariadb.empty(database))


def rocksdb_database(folder, server):
    return mysql_database(folder, server, 'RocksDB', ROCKSDB)


MAKERS = dict(memory=memory_database, sqlite=sqlite_database, mysql=mysql_database,
              rocksdb=rocksdb_database)
ALL = 'memory', 'mysql', 'sqlite'       # where everything is tried; of RocksDB, see test_random.py


@pytest.fixture(params=ALL)
def database(request, tmp_path, mariadb):
    database = MAKERS[request.param](tmp_path, mariadb)
    yield database
    database.close()


@pytest.fixture
def engine(database):
    return database.engine


@pytest.fixture(params=ALL)
def databases(request, tmp_path, mariadb):
    """A function that gives another engine of the same kind each time."""
    made = []

    def make():
        folder = tmp_path / str(len(made))
        folder.mkdir()
        made.append(MAKERS[request.param](folder, mariadb))
        return made[-1].engine
    yield make
    for database in made:
        database.close()
