"""The engine outlasts locks that other programs hold on its tables."""
from collections.abc import Callable, Iterator
from concurrent.futures import ThreadPoolExecutor
from contextlib import closing
from math import inf
from typing import Any

import pytest

from ...protocol.types import MAX_ID
from ...storage.engine.interface import EngineError
from ...storage.engine.mysql import mysql_space
from ...storage.engine.mysql.mysql import MysqlEngine
from ...storage.engine.mysql.mysql_server import DRIVERS, WAITING, parse
from ..daemons import wait_for
from .samples import add, lock, record

TABLES = 'LOCK TABLES obj READ LOCAL, large READ LOCAL, lock_journal READ LOCAL'
SERVER = 'FLUSH TABLES WITH READ LOCK'


class Dump:
    """Another connection to the database of `engine`.  It unlocks the tables once the engine has
    waited, and `meanwhile()` has run."""

    def __init__(self, server: Any, database: str) -> None:
        self.server = server
        self.engine: Any = MysqlEngine(database)
        self.connection = server.connect()
        self.connection.select_db(parse(database).name)
        self.run = self.connection.cursor().execute
        self.meanwhile: Callable[[], Any] = lambda: None
        self.seen: list[int] = []       # the tid of object 1, during each wait
        add(self.engine, 1, 1, records=[record(1)])
        self.engine.commit()
        assert self.engine.outlast_locks(self._wait)

    def _wait(self, committed: Any, attempt: Callable[[], bool]) -> None:
        self.meanwhile()
        assert not attempt()
        self.seen.append(committed.load(1, MAX_ID)[0])
        self.run('UNLOCK TABLES')
        assert attempt()

    def tids(self) -> list[int]:
        cursor = self.connection.cursor()
        cursor.execute('SELECT tid FROM obj ORDER BY tid')
        return [tid for tid, in cursor]

    def close(self) -> None:
        self.connection.close()
        self.engine.close()


@pytest.fixture
def dump(request: Any, mariadb: Any) -> Iterator[Dump]:
    database = mariadb().new_database() + '?driver=' + getattr(request, 'param', DRIVERS[0])
    with closing(Dump(mariadb(), database)) as dump:
        yield dump


@pytest.mark.parametrize('dump', DRIVERS, indirect=True)
def test_a_commit_waits_with_all_that_was_written(dump: Dump) -> None:
    add(dump.engine, 2, 2, records=[record(1)])
    assert dump.engine.last_oid() == 1          # this sends the writes
    dump.run(SERVER)
    dump.engine.commit()
    assert dump.seen == [1] and dump.tids() == [1, 2]


def test_a_large_write_waits(dump: Dump) -> None:
    data = bytes(2 * WAITING)
    dump.run(TABLES)
    add(dump.engine, 2, 2, records=[record(1, data)])
    dump.engine.commit()
    assert dump.seen == [1] and dump.engine.load(1, MAX_ID)[4] == data


def test_a_dump_that_waits_for_the_open_transaction(dump: Dump) -> None:
    """It has the journal already, which the transaction needs next: that is a deadlock."""
    add(dump.engine, 2, 2, records=[record(1)])
    dump.engine.last_oid()
    with ThreadPoolExecutor() as pool:
        dump.meanwhile = pool.submit(dump.run, 'LOCK TABLES lock_journal READ, obj READ').result
        wait_for(lambda: 'metadata lock' in str(dump.server.execute('SHOW PROCESSLIST')), 'a wait')
        dump.engine.commit()
    assert dump.seen == [1] and dump.tids() == [1, 2]


def test_a_dropped_transaction_does_not_reappear(dump: Dump) -> None:
    lock(dump.engine, 2, 2, records=[record(1)])
    dump.engine.commit()
    dump.run(TABLES)
    dump.engine.drop(2)
    dump.engine.commit()
    assert dump.seen == [1]


def test_the_reserve_waits_too(dump: Dump) -> None:
    dump.run(mysql_space.CREATE)
    dump.run(TABLES + ', reserve READ LOCAL')
    assert dump.engine.space() and dump.seen == [1]
    assert dump.engine._space._size


def test_a_failure_while_the_reserve_waits_is_fatal(dump: Dump) -> None:
    def fail() -> None:
        raise EngineError('a read has failed')

    dump.run(mysql_space.CREATE)
    dump.run(TABLES + ', reserve READ LOCAL')
    dump.meanwhile = fail
    with pytest.raises(EngineError, match='a read has failed'):
        dump.engine.space()


def test_a_database_that_was_restored_under_the_lock(dump: Dump) -> None:
    dump.engine._check_at = inf         # most transactions have no check of their own
    add(dump.engine, 2, 2, records=[record(1)])
    dump.run(SERVER)
    dump.meanwhile = lambda: [dump.run('UNLOCK TABLES'), dump.run('DELETE FROM lock_journal')]
    with pytest.raises(EngineError, match='lacks the last commit'):
        dump.engine.commit()
    assert dump.tids() == [1]
